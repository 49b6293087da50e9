# SPDX-License-Identifier: Apache-2.0
nameserver: {replicas: 2}
proxy: {replicas: 1}
auth: {enabled: true}
broker:
  groups:
    - {name: broker-a, replicas: 3}
    - {name: broker-b, replicas: 1}

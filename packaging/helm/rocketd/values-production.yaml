# SPDX-License-Identifier: Apache-2.0
# A cluster that survives the loss of one node, and needs three: helm install mq . -f values-production.yaml
nameserver:
  replicas: 2

broker:
  groups:
    - {name: broker-a, replicas: 3}
  config:
    autoCreateTopicEnable: false
  storage: {size: 100Gi}
  resources: # the limit includes the page cache, from which consumers read recent messages
    requests: {cpu: "1", memory: 4Gi}
    limits: {memory: 4Gi}

proxy:
  replicas: 2
  resources:
    requests: {cpu: 500m, memory: 1Gi}
    limits: {memory: 1Gi}

antiAffinity: required

auth:
  enabled: true

tls:
  enabled: true

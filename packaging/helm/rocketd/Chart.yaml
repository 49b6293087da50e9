# SPDX-License-Identifier: Apache-2.0
apiVersion: v2
name: rocketd
description: NameServers, Brokers and Proxies of rocketd, a drop-in replacement for Apache RocketMQ
type: application
version: 0.4.0
appVersion: 0.4.0
kubeVersion: ">=1.28.0-0" # for the label with a pod's ordinal, and for ordinals from 1
keywords: [rocketmq, messaging]

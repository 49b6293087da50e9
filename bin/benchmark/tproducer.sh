#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Starts Apache RocketMQ's benchmark TransactionProducer in the background; shutdown.sh stops it. -h lists the options.
sh "$(dirname "$(readlink -f "$0")")/../../bin/tools.sh" org.apache.rocketmq.example.benchmark.TransactionProducer "$@" &

#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Stops a benchmark of this installation: shutdown.sh producer | consumer | tproducer | bproducer.
. "$(dirname "$(readlink -f "$0")")/../../bin/common.sh"
case ${1:-} in
producer) class=Producer name=producer ;;
consumer) class=Consumer name=consumer ;;
tproducer) class=TransactionProducer name='transaction producer' ;;
bproducer) class=BatchProducer name='batch producer' ;;
*)
	echo "Usage: shutdown producer | consumer | tproducer | bproducer"
	case ${1:-} in -h | --help) exit 0 ;; esac
	exit 1
	;;
esac
pids=$(running mqtools "org.apache.rocketmq.example.benchmark.$class")
if [ -z "$pids" ]; then
	echo "No benchmark $name running."
	exit 1
fi
# Split the pids into words, to print them on one line as Apache RocketMQ does.
set -- $pids
echo "The benchmark $name($*) is running..."
kill "$@" || exit 1
echo "Send shutdown request to benchmark $name($*) OK"

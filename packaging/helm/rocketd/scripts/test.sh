# SPDX-License-Identifier: Apache-2.0
# Sends a message to a temporary topic, reads it, and connects to the Proxy's ports.
topic=helm-test
trap 'mqadmin deleteTopic -c "$CLUSTER" -t $topic' EXIT
mqadmin --strict updateTopic -c "$CLUSTER" -t $topic -r 1 -w 1
for attempt in 1 2 3 4 5 6 7 8 9 10; do
	if mqadmin --strict sendMessage -t $topic -p "$HOSTNAME" | grep SEND_OK; then break; fi
	sleep "$attempt" # the topic route may not be complete yet
done
mqadmin --strict printMsg -t $topic | grep "$HOSTNAME"
for port in 8080 8081; do bash -c ": </dev/tcp/$PROXY/$port"; done

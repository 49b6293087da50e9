# SPDX-License-Identifier: Apache-2.0
# Applies the declared resources. An added replica group is read-only until consumers have found its queues.
apply() { mqadmin --strict resources apply -c "$CLUSTER" -f "$1" --groups "$GROUP_COUNT" --wait 4m; }

if [ -n "$ADDED" ]; then
	echo '{}' >/tmp/nothing.yaml
	apply /tmp/nothing.yaml # waits for the masters
	for group in $ADDED; do mqadmin --strict drainBroker -b "$group"; done
fi
apply /etc/rocketd/resources/resources.yaml
if [ -n "$ADDED" ]; then
	sleep "$JOIN_SECONDS"
	for group in $ADDED; do mqadmin --strict drainBroker -b "$group" --undo; done
fi

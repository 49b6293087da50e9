# SPDX-License-Identifier: Apache-2.0
# Applies the declared resources. An added replica group is read-only until consumers have found its queues.
apply() { mqadmin --strict resources apply -c "$CLUSTER" -f "$1" --groups "$GROUP_COUNT" --wait 4m; }

if [ -n "$ADDED" ]; then
	echo '{}' >/tmp/nothing.yaml
	apply /tmp/nothing.yaml # waits for the masters
	# Only the first step of a drain is wanted, which takes a group out of the producers' routes, so the command times out.
	for group in $ADDED; do mqadmin drainBroker -b "$group" --force --timeout 1s || true; done
fi
apply /etc/rocketd/resources/resources.yaml
if [ -n "$ADDED" ]; then
	sleep "$JOIN_SECONDS"
	for group in $ADDED; do mqadmin --strict drainBroker -b "$group" --undo; done
fi

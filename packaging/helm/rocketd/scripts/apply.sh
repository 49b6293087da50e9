# SPDX-License-Identifier: Apache-2.0
# Applies the declared resources, and makes the replica groups in WANTED writable. Those in ADDED are first read-only, until
# consumers have found their queues.
for group in $WANTED; do
	attempts=0
	until mqadmin clusterList -c "$CLUSTER" 2>/dev/null | awk -v group="$group" '$2 == group && $3 == 0' | grep -q .; do
		if [ $((attempts += 1)) -gt 240 ]; then echo "$group has no master; see the logs of its pods" && exit 1; fi
		sleep 1
	done
done
# Only the first step of a drain is wanted, which takes a group out of the producers' routes, so the command times out.
for group in ${ADDED:-}; do mqadmin drainBroker -b "$group" --force --timeout 1s || true; done
mqadmin resources apply -c "$CLUSTER" -f /etc/rocketd/resources/resources.yaml --groups "$(echo "$WANTED" | wc -w)" --wait 2m
[ -z "${ADDED:-}" ] || sleep "$JOIN_SECONDS"
for group in $WANTED; do mqadmin drainBroker -b "$group" --undo --timeout 1m; done

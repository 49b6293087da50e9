# SPDX-License-Identifier: Apache-2.0
# Applies the declared resources, and makes the replica groups in WANTED writable. Those in ADDED, and those that were drained,
# are first read-only, until consumers have found their queues.
replicas_of() { mqadmin clusterList -c "$CLUSTER" 2>/dev/null | awk -v group="$1" '$2 == group {print $3, $4}'; }
master_of() { replicas_of "$1" | awk '$1 == 0 {print $2}'; }

for group in $WANTED; do
	attempts=0
	until [ -n "$(master_of "$group")" ]; do
		if [ $((attempts += 1)) -gt 240 ]; then echo "$group has no master; see the logs of its pods" && exit 1; fi
		sleep 1
	done
done
# Only the first step of a drain is wanted, which takes a group out of the producers' routes, so the command times out.
for group in ${ADDED:-}; do mqadmin drainBroker -b "$group" --force --timeout 1s || true; done
mqadmin resources apply -c "$CLUSTER" -f /etc/rocketd/resources/resources.yaml --groups "$(echo "$WANTED" | wc -w)" --wait 2m
if for group in $WANTED; do mqadmin brokerStatus -b "$(master_of "$group")"; done | grep -q drain.state; then sleep "$JOIN_SECONDS"; fi
for group in $WANTED; do mqadmin drainBroker -b "$group" --undo --timeout 1m; done

# Decommission the Brokers of the removed groups, which doctor would report as down and deleteTopic would wait for.
for group in ${REMOVED:-}; do
	while [ -n "$(replicas_of "$group")" ]; do sleep 2; done
	sleep 2
	id=1
	while mqadmin --strict doctor --thresholds restart=1s --dismiss "broker-silent/$group/$RELEASE-$group-$id.$DOMAIN:10911"; do id=$((id + 1)); done
done

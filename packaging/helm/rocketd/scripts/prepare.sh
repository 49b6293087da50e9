# SPDX-License-Identifier: Apache-2.0
# The changes that precede a rolling update, once all checks have passed. It drains the replica groups that are not in WANTED.
for set in $(saved statefulsets metadata.labels.rocketd/group=); do
	group=$(group_of "$set")
	if has "$group" "$WANTED"; then continue; fi
	stop_if_superseded
	# DRAIN_OPTIONS is split into words, but is no pattern.
	(set -f && mqadmin drainBroker -b "$group" --timeout "${DRAIN_SECONDS}s" ${DRAIN_OPTIONS:-}) ||
		reject "$group is not drained; the Job's log says why. Repeat the upgrade, or pass options in scaling.drainOptions." \
			"If the group does not run, delete $set to remove it anyway"
done
await_brokers
stop_if_superseded
protect_claims
if [ -z "${RENDER:-}" ]; then protect_pods; fi
grow_volumes
NAMESRV_ADDR=$next_nameservers

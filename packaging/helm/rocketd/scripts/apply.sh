# SPDX-License-Identifier: Apache-2.0
# Applies the declared resources, and makes the replica groups in WANTED writable. Added groups, and those that were drained,
# are first read-only, until consumers have found their queues.
replicas_of() { mqadmin clusterList -c "$CLUSTER" 2>/dev/null | awk -v group="$1" '$2 == group {print $3, $4}'; }
master_of() { replicas_of "$1" | awk '$1 == 0 {print $2}'; }
resources() { mqadmin resources "$@" -c "$CLUSTER" --groups "$(echo "$WANTED" | wc -w)" --wait 2m; }

await_master() {
	local attempts=0
	until [ -n "$(master_of "$1")" ]; do
		[ $((attempts += 1)) -le 240 ] || reject "$1 has no master; see the logs of its pods"
		sleep 1
	done
}

apply_resources() {
	local prune= applied=true
	if $PRUNE; then prune="--prune users,policies"; fi
	resources apply -f /etc/rocketd/resources/resources.yaml $prune >"$work/changes" || applied=false
	cat "$work/changes"
	$applied || reject "the declared topics, groups and users were not applied; the Job's log says why"
	grep '^[^ ]*: keep ' "$work/changes" | head -n 20 | sed 's/use mqadmin resources apply --prune policies/set auth.prune/' | warn_lines
}

# check_users handles the users that remain after resources apply, which never deletes a Super user.
check_users() {
	local user
	resources export >"$work/export"
	sed -n '/^users:/,$s/^  - name: //p' "$work/export" | sed "s/^[\"']\(.*\).\$/\1/" | while read -r user; do
		if has "$user" "admin inner ${USERS:-}"; then
			continue
		elif $PRUNE; then
			mqadmin --strict deleteUser -c "$CLUSTER" -u "$user"
		else
			warn "the user $user is not in the values, and still has access; set auth.prune to delete it"
		fi
	done
}

# decommission GROUP: doctor would report the removed Brokers as down, and deleteTopic would wait for them.
decommission() {
	local id=1
	while [ -n "$(replicas_of "$1")" ]; do sleep 2; done
	sleep 2
	while mqadmin --strict doctor --thresholds restart=1s --dismiss "broker-unavailable/$1/$NAME-$1-$id.$DOMAIN:10911"; do id=$((id + 1)); done
}

joined=$(field "$state" data.groups)
added= kept=
for group in $WANTED; do
	await_master "$group"
	if has "$group" "$joined"; then kept=$group; else added="$added $group"; fi
done
if $AUTH; then save_state auth true; fi
protect_claims
# Only the first step of a drain is wanted, which takes a group out of the producers' routes, so the command times out.
for group in ${kept:+$added}; do mqadmin drainBroker -b "$group" --force --timeout 1s || true; done
apply_resources
if $AUTH; then check_users; fi
if for group in $WANTED; do mqadmin brokerStatus -b "$(master_of "$group")"; done | grep -q drain.state; then sleep "$JOIN_SECONDS"; fi
for group in $WANTED; do mqadmin drainBroker -b "$group" --undo --timeout 1m; done

fetch_all statefulsets
remaining=
for group in $joined; do
	if has "$group" "$WANTED"; then
		continue
	elif [ -e "$work/statefulsets/$NAME-$group" ]; then
		remaining="$remaining $group"
		instance=$(field "statefulsets/$NAME-$group" metadata.labels.app.kubernetes.io/instance) # Argo CD may have overwritten it
		warn "$group is drained, but still runs; run kubectl delete statefulsets,services,configmaps,pdb" \
			"-l app.kubernetes.io/instance=$instance,rocketd/group=$group, and apply again"
	else
		decommission "$group"
	fi
done
save_state groups $WANTED $remaining

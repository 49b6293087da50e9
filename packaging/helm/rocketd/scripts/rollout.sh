# SPDX-License-Identifier: Apache-2.0
# Without hooks, the WORKLOADS are applied with their rollout paused, and their pods mount a copy of the applied ConfigMap.
# The clients' SERVICES, listed as NAME=COMPONENT, are applied without a selector, so that rejected values disconnect no client.
# This script updates the copies and the Services, resumes the rollouts, and waits for them.

fetch_current() {
	fetch "$1" && [ "$(field "$1" metadata.annotations.rocketd/render)" = "$RENDER" ] ||
		reject "$1 does not have these values; see the errors of kubectl apply"
}

copy_configuration() {
	local copy
	fetch_current "configmaps/$1"
	copy="{$(metadata "$1.checked"), $(sed -n '/^  "data": {/,/^  }/p' "$work/response" | sed '$s/,$//')}"
	request PUT "configmaps/$1.checked" "$copy" || must POST configmaps "$copy"
}

# select_pods SERVICE COMPONENT
select_pods() {
	must PATCH "services/$1" '{"spec": {"selector":
		{"app.kubernetes.io/name": "'"$APP"'", "app.kubernetes.io/instance": "'"$RELEASE"'", "app.kubernetes.io/component": "'"$2"'"}}}'
}

# patch_current KIND/NAME CHANGE: fails if other values have been applied since.
patch_current() {
	must PATCH "$1" '[{"op": "test", "path": "/metadata/annotations/rocketd~1render", "value": "'"$RENDER"'"}, {"op": "add", '"$2"'}]'
}

resume() {
	local change='"path": "/spec/updateStrategy/rollingUpdate/partition", "value": 0'
	case $1 in deployments/*) change='"path": "/spec/paused", "value": false' ;; esac
	patch_current "$1" "$change"
	flatten >"$work/$1"
}

rolled_out() {
	local count
	[ "$(field "$1" status.observedGeneration)" = "$(field "$1" metadata.generation)" ] || return 1
	for count in replicas updatedReplicas readyReplicas; do
		[ "$(field "$1" status.$count)" = "$(field "$1" spec.replicas)" ] || return 1
	done
}

for workload in $WORKLOADS; do fetch_current "$workload"; done
for workload in $WORKLOADS; do copy_configuration "${workload#*/}"; done
for entry in $SERVICES; do select_pods "${entry%=*}" "${entry#*=}"; done
while :; do
	pending=
	for workload in $WORKLOADS; do
		resume "$workload" # in every round, because applying the same values again pauses it
		rolled_out "$workload" || pending="$pending $workload"
	done
	[ -n "$pending" ] || break
	echo "Waiting for$pending"
	sleep 3
done

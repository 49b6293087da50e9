# SPDX-License-Identifier: Apache-2.0
# Compares the values with the installed release, before any pod restarts. Pods and volume claims describe that release,
# because kubectl apply has already changed the StatefulSets.
left_out="were the values of the last upgrade left out?"
reinstall="To change it, remove the release, which keeps the volumes, and install it again"

check_chart() {
	if [ -z "$(field "$state" data.groups)" ] && [ -n "$(saved statefulsets metadata.annotations.rocketd/onePod=)" ]; then
		reject "the installed chart is older than 0.3.0; upgrade to the chart 0.3.0 first"
	fi
}

check_claims() {
	local claim group replicas cluster
	for claim in $(saved persistentvolumeclaims metadata.labels.rocketd/group=); do
		group=$(group_of "$claim")
		replicas=$(field "$claim" metadata.annotations.rocketd/replicas)
		cluster=$(field "$claim" metadata.annotations.rocketd/clusterName)
		if [ -z "$replicas" ]; then continue; fi # not created by the chart
		if [ "${claim%-*}" != "persistentvolumeclaims/data-$NAME-$group" ] || [ "$(field "$claim" metadata.labels.app.kubernetes.io/name)" != "$APP" ]; then
			reject "nameOverride and fullnameOverride cannot change, because $claim would be left behind; restore them, or delete that claim if it is unused"
		fi
		has "$group" "$WANTED" || continue
		has "$group=$replicas" "$REPLICAS" || reject "broker.groups: the volumes of $group belong to a group with replicas: $replicas," \
			"and another number would lose its quorum or its messages; add a new group, and remove this one in a second upgrade"
		[ "$cluster" = "$CLUSTER" ] || reject "clusterName cannot change: the volumes of $group belong to the cluster $cluster; install another release"
	done
}

check_groups() {
	local group running kept=
	running=$(for pod in $brokers; do group_of "$pod"; done | sort -u | xargs)
	for group in $running; do
		if has "$group" "$WANTED"; then
			kept=$group
		elif [ -z "$(saved statefulsets "metadata.labels.rocketd/group=$group\$")" ]; then
			reject "$group has running pods but no StatefulSet, so they would neither be drained nor removed;" \
				"keep it in broker.groups for this upgrade, and remove it in a second one"
		fi
	done
	[ -n "$kept" ] || reject "broker.groups has none of the installed groups ($running), so their messages could not be drained;" \
		"add the new groups first, and remove the old ones in a second upgrade"
	if [ "$NAMESERVERS" != 0 ]; then return; fi
	[ "$running" = "$kept" ] ||
		reject "the installed release has several replica groups, but these values describe one pod; $left_out Otherwise remove the other groups first"
	if [ -n "${RENDER:-}" ] && [ -e "$work/statefulsets/$NAME-namesrv" ]; then
		reject "these values have no NameServer pods; $left_out Otherwise run kubectl delete statefulset $NAME-namesrv"
	fi
}

# installed_with LINE: prints whether the oldest Broker's container has a setting.
installed_with() { if [ -n "$oldest" ] && grep -qx "spec.containers.$1" "$work/$oldest"; then echo true; else echo false; fi; }

# check_switch VALUE OLD NEW: ACL and the user's certificate can only be turned on, in a single pod. Old and new pods would reject each other.
check_switch() {
	[ "$2" = "$3" ] || [ "$3 $single_pod" = "true true" ] || reject "$1 differs from the installed release; $left_out $reinstall"
}

# check_tls_switch: a generated certificate can be added to any release, and be replaced by the user's own.
check_tls_switch() {
	if ! $had_generated_tls; then
		check_switch tls.existingSecret "$had_tls" "$TLS"
	elif ! $TLS; then
		check_switch tls.enabled true "$GENERATE_TLS"
	fi
	if [ "$had_generated_tls $GENERATE_TLS $ENFORCE_TLS $single_pod" = "false true true false" ]; then
		reject "tls.enforcing would reject the pods that have no TLS yet; set it in a second upgrade"
	fi
}

check_fixed_settings() {
	local address paths
	check_switch auth.enabled "$had_auth" "$AUTH"
	check_tls_switch
	address=$(variable "$oldest" ROCKETD_BROKER_IP1)
	case $address in
	*".$DOMAIN") ;;
	*".$NAMESPACE.svc."*) reject "clusterDomain cannot change from ${address#*.svc.}, because it is part of the Brokers' addresses; install another release" ;;
	esac
	paths=$(for name in $(field "$oldest" spec.containers.env.name | grep -E '^ROCKETD_STORE_?PATH'); do variable "$oldest" "$name"; done | sort)
	[ "$paths" = "$STORE_PATHS" ] || reject "the store paths in broker.env differ from the installed ones (${paths:-none}), so the Brokers would start empty;" \
		"restore them with allowUnsafe, or remove the release, move the files, and install it again"
}

check_certificate() {
	local file
	for file in tls.crt tls.key ca.crt; do
		[ -s "/etc/rocketd/tls/$file" ] || reject "tls.existingSecret does not exist, or has no $file; create it first"
	done
	if [ "$single_pod" = false ] && mqadmin clusterList 2>&1 | grep -q 'unknown authority'; then
		reject "ca.crt of tls.existingSecret does not verify the running servers; put both CAs in ca.crt of both Secrets first"
	fi
}

# blocking_brokers: lists the Brokers that are down while a rolling update, which starts at the highest ordinal, would stop
# a ready one first. A Broker that is next in line does not block, so that an upgrade can repair a failed one.
blocking_brokers() {
	local entry id pod ready_above
	for entry in $REPLICAS; do
		ready_above=false
		for id in $(seq "${entry#*=}" -1 1); do
			pod=$NAME-${entry%=*}-$id
			if is_ready "pods/$pod"; then
				ready_above=true
			elif $ready_above; then
				echo "$pod"
			fi
		done
	done
}

await_brokers() {
	local down deadline=$(($(date +%s) + WAIT_SECONDS))
	while [ "$WAIT_SECONDS" != 0 ]; do
		fetch_all pods
		down=$(blocking_brokers | xargs)
		if [ -z "$down" ]; then return; fi
		[ "$(date +%s)" -lt "$deadline" ] || reject "$down is not ready, so restarting another Broker could stop its replica group;" \
			"repair it first, or set upgrade.waitSeconds=0 if this upgrade is the repair"
		echo "Waiting for $down"
		sleep 3
		stop_if_superseded
	done
}

for kind in pods statefulsets persistentvolumeclaims; do fetch_all $kind; done
brokers=$(for pod in $(saved pods metadata.labels.rocketd/group=); do
	if [ "$(field "$pod" status.phase)" = Running ]; then echo "$(field "$pod" metadata.creationTimestamp) $pod"; fi
done | sort | cut -d' ' -f2)
oldest=$(echo "$brokers" | head -n 1)
had_auth=$(installed_with env.name=INNER_PASSWORD)
had_tls=$(installed_with volumeMounts.mountPath=/etc/rocketd/tls)
had_generated_tls=$(installed_with volumeMounts.mountPath=/etc/rocketd/generated-tls)
single_pod=false
if [ "$ONE_POD $(installed_with args=standalone) $(installed_with args=--enable-proxy=true)" = "true true true" ]; then single_pod=true; fi

check_chart
check_claims
next_nameservers=$NAMESRV_ADDR
if [ -n "$oldest" ]; then
	NAMESRV_ADDR=$(variable "$oldest" NAMESRV_ADDR)
	check_groups
	check_fixed_settings
	if $TLS && { $had_tls || $had_generated_tls; }; then check_certificate; fi
	# The state has no groups if the installation did not finish, or if it was deleted.
	[ -n "$(field "$state" data.groups)" ] || save_state groups $(for pod in $brokers; do group_of "$pod"; done | sort -u)
fi

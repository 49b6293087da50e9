# SPDX-License-Identifier: Apache-2.0
# After a rollout, lets the pods that start from now on verify certificates (see certificate.sh), and reports if the running ones do not.
if $GENERATE_TLS; then
	first_verified=$verified
	fetch "$tls_secret"
	fetch_all pods
	update_verify
	if [ "$ROCKETD_TLS_CLIENT_AUTH_SERVER" = false ]; then
		warn "the servers do not verify each other's certificates yet; when all pods have been replaced, run the upgrade again, and then restart them"
	elif [ "$first_verified $verified" != "true true" ]; then
		warn "the servers verify each other's certificates after their next restart; run kubectl rollout restart -n $NAMESPACE $WORKLOADS"
	fi
fi

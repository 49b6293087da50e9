# SPDX-License-Identifier: Apache-2.0
# Generates the certificate of tls.enabled once. Clients may trust its CA, so the Secret outlives the release.
# A pod verifies the other servers if the Secret's key `verify` is true when it starts. That key is false while pods without
# the certificate exist, which present a self-signed one.
tls_secret=secrets/$NAME-generated-tls
tls_mount='spec.containers.volumeMounts.mountPath=/etc/rocketd/generated-tls$'

encoded() { base64 <"$work/tls/$1" | tr -d '\n'; }

generate_certificate() {
	local pod service hosts=
	for pod in $(saved pods "$tls_mount"); do
		[ "$(field "$pod" status.phase)" != Running ] ||
			reject "the Secret ${tls_secret#*/} is missing, and $pod would not trust a new one; restore it from /etc/rocketd/generated-tls in that pod"
	done
	for service in namesrv proxy console; do hosts="$hosts $NAME-$service $NAME-$service.$NAMESPACE $NAME-$service.$NAMESPACE.svc"; done
	rocketd certificate "$work/tls" "*.$DOMAIN" localhost 127.0.0.1 $hosts ${EXTERNAL_HOST:-} ||
		reject "tls.enabled needs the image 0.4.0 or later; upgrade the image too, or set tls.enabled=false"
	must POST secrets "{$(metadata "${tls_secret#*/}"), \"stringData\": {\"verify\": \"true\"},
		\"data\": {\"tls.crt\": \"$(encoded tls.crt)\", \"tls.key\": \"$(encoded tls.key)\", \"ca.crt\": \"$(encoded ca.crt)\"}}"
	fetch "$tls_secret"
}

# update_verify sets the key `verify`, and $verified to its former value.
update_verify() {
	local verify=true
	[ "$(saved pods "$tls_mount")" = "$(saved pods metadata.name=)" ] || verify=false
	verified=$(field "$tls_secret" data.verify | base64 -d)
	[ "$verified" = $verify ] || must PATCH "$tls_secret" "{\"data\": {\"verify\": \"$(printf $verify | base64)\"}}"
	export ROCKETD_TLS_CLIENT_AUTH_SERVER=$verify
}

# use_certificate gives the Secret to this Job's commands, because it may be newer than the Job's mount.
use_certificate() {
	local file
	mkdir -p "$work/tls"
	for file in tls.crt tls.key ca.crt; do field "$tls_secret" "data.$file" | base64 -d >"$work/tls/$file"; done
	export ROCKETD_TLS_SERVER_KEY_PATH="$work/tls/tls.key" ROCKETD_TLS_KEY_PATH="$work/tls/tls.key" \
		ROCKETD_TLS_SERVER_CERT_PATH="$work/tls/tls.crt" ROCKETD_TLS_CERT_PATH="$work/tls/tls.crt" \
		ROCKETD_TLS_CLIENT_TRUST_CERT_PATH="$work/tls/ca.crt"
}

if $GENERATE_TLS; then
	fetch_all pods
	fetch "$tls_secret" || generate_certificate
	update_verify
	use_certificate
fi

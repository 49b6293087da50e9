# SPDX-License-Identifier: Apache-2.0
# The Jobs' access to the Kubernetes API. It needs only curl and BusyBox, so the chart works with the image of any release.
account=/var/run/secrets/kubernetes.io/serviceaccount
work=$(mktemp -d)

# request METHOD RESOURCE [BODY]: sets $status, writes $work/response, and succeeds if the request did.
request() {
	local host="$KUBERNETES_SERVICE_HOST" api=api/v1 type=json
	case $host in *:*) host="[$host]" ;; esac
	case $2 in statefulsets* | deployments*) api=apis/apps/v1 ;; jobs*) api=apis/batch/v1 ;; esac
	case "$1 ${3:-}" in "PATCH ["*) type=json-patch+json ;; PATCH*) type=merge-patch+json ;; esac
	printf %s "${3:-}" >"$work/request"
	: >"$work/response"
	# The API server indents its JSON for curl. The token stays off the command line.
	status=$(echo "Authorization: Bearer $(cat $account/token)" |
		curl -sS --max-time 20 --retry 5 --retry-connrefused --cacert $account/ca.crt -H @- -H "Content-Type: application/$type" \
			-X "$1" --data-binary "@$work/request" -o "$work/response" -w '%{http_code}' \
			"https://$host:$KUBERNETES_SERVICE_PORT/$api/namespaces/$NAMESPACE/$2") || status=000
	[ "${status%??}" = 2 ]
}

reason() { sed -n 's/^  "message": "\(.*\)",$/\1/p' "$work/response" | tr -d '\\'; }

api_error() {
	echo "Error: the Kubernetes API request $1 $2 failed with status $status: $(reason)" >&2
	exit 1
}

must() { request "$@" || api_error "$1" "$2"; }

# flatten: prints the response as lines such as spec.containers.name=broker, and an empty line after each item of a list.
flatten() {
	[ "$(head -n 1 "$work/response")" = "{" ] || reject "failed to parse a response of the Kubernetes API, because it is not indented"
	awk '{
		depth = (match($0, /[^ ]/) - 1) / 2
		value = substr($0, RSTART)
		sub(/,$/, "", value)
		path = parent[depth]
		if (match(value, /^"[^ ]*": /)) {
			path = path "." substr(value, 2, RLENGTH - 4)
			value = substr(value, RLENGTH + 1)
		}
		if (value == "{" || value == "[") parent[depth + 1] = path
		else if (value == "}" && path == ".items" && depth == 2) print ""
		else if (value != "}" && value != "]") {
			gsub(/^"|"$/, "", value)
			print substr(path, 2) "=" value
		}
	}' "$work/response"
}

# fetch KIND/NAME: saves an object for field, and succeeds if it exists.
fetch() {
	request GET "$1" || [ "$status" = 404 ] || api_error GET "$1"
	mkdir -p "$work/${1%/*}"
	flatten >"$work/$1"
	[ "$status" = 200 ]
}

# fetch_all KIND: saves the objects of the release's servers, except those that are being deleted.
# Argo CD can overwrite the instance label of the objects that it applies, so a StatefulSet is identified by its selector.
fetch_all() {
	local selector instance=",app.kubernetes.io/instance=$RELEASE" labels=metadata.labels
	if [ "$1" = statefulsets ]; then instance= labels=spec.selector.matchLabels; fi
	rm -rf "${work:?}/$1"
	mkdir "$work/$1"
	for selector in rocketd/group "app.kubernetes.io/name=$APP,app.kubernetes.io/component!=broker,app.kubernetes.io/component!=job"; do
		must GET "$1?labelSelector=$selector$instance"
		flatten | awk -v dir="$work/$1" -v label="items.$labels.app.kubernetes.io/instance=$RELEASE" '
			/^items\.metadata\.name=/ { file = dir "/" substr($0, index($0, "=") + 1) }
			/^items\.metadata\.deletionTimestamp=/ { file = "/dev/null" }
			$0 == label { own = 1 }
			/^items\./ && !/managedFields|last-applied-configuration/ { text = text substr($0, 7) "\n" }
			/^$/ { if (own) printf "%s", text >file; close(file); text = ""; own = 0 }'
	done
	if grep -sL '^metadata.uid=' "$work/$1"/* | grep .; then reject "failed to parse the list of $1"; fi
}

# saved KIND [PATTERN]: lists the saved objects that have a matching line, as KIND/NAME.
saved() { (cd "$work" && grep -ls "^${2:-}" "$1"/*) || true; }

# field KIND/NAME PATH: prints a field of a saved object.
field() { sed -n "s|^$2=||p" "$work/$1"; }

# variable POD NAME: prints the value of an environment variable.
variable() { sed -n "/^spec.containers.env.name=$2\$/{n;s/^spec.containers.env.value=//p;}" "$work/$1" | tail -n 1; }

group_of() { field "$1" metadata.labels.rocketd/group; }

# is_ready POD: from Kubernetes 1.34 on, a condition has another field between its type and its status.
is_ready() {
	grep -sE '^status.conditions.(type|status)=' "$work/$1" | grep -x -A1 status.conditions.type=Ready | grep -q =True
}

# has WORD LIST
has() { printf '%s\n' $2 | grep -qxF -- "$1"; }

# metadata NAME: prints the metadata of an object that a Job creates. Without the instance label, no tool prunes it.
metadata() { printf '"metadata": {"name": "%s", "labels": {"rocketd/release": "%s"}}' "$1" "$RELEASE"; }

# The state has what only the Jobs know: the replica groups that have joined, and whether the volumes store passwords.
state=configmaps/$NAME-state

# save_state KEY WORD...
save_state() {
	local key="$1"
	shift
	must PATCH "$state" "{\"data\": {\"$key\": \"$*\"}}"
	fetch "$state"
}

# event REASON TEXT: records an Event, which outlives the Job's log.
event() {
	local text now
	text=$(printf %s "$2" | tr '"\\\n\r\t' "'/   " | cut -c1-1000)
	now=$(date -u +%FT%TZ)
	request POST events '{"metadata": {"generateName": "'"$NAME"'-"}, "type": "Warning", "reason": "'"$1"'", "message": "'"$text"'",
		"firstTimestamp": "'"$now"'", "lastTimestamp": "'"$now"'",
		"involvedObject": {"apiVersion": "v1", "kind": "ConfigMap", "namespace": "'"$NAMESPACE"'", "name": "'"$NAME"'-state"}}' || true
}

warn() {
	echo "Warning: $*"
	event ValuesWarning "$*"
}

warn_lines() { grep . | while read -r line; do warn "$line"; done; }

reject() {
	echo "Error: $*" >&2
	event ValuesRejected "$*"
	exit 1
}

# stop_if_superseded ends the Job of a kubectl apply that is no longer the last one.
stop_if_superseded() {
	if [ -z "${RENDER:-}" ]; then return; fi
	fetch "configmaps/$NAME-resources" || api_error GET "configmaps/$NAME-resources"
	if [ "$(field "configmaps/$NAME-resources" metadata.annotations.rocketd/render)" != "$RENDER" ]; then
		echo "Other values have been applied since."
		exit 0
	fi
}

fetch "$state" || must POST configmaps "{$(metadata "$NAME-state")}"

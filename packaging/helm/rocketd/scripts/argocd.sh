# SPDX-License-Identifier: Apache-2.0
# Keeps Argo CD from deleting volume claims and pods. With label tracking, it takes them for extra objects of its Application
# once their StatefulSet is gone. A claim template cannot change, so the Jobs annotate the claims themselves.

# with_options KIND/NAME ANNOTATION OPTION...: prints the annotation as a JSON member with the options that it lacks, if there are any.
with_options() {
	local annotation="argocd.argoproj.io/$2" old new option
	old=$(field "$1" "metadata.annotations.$annotation")
	new=$old
	shift 2
	for option; do
		case $old in *"${option%false}"*) ;; *) new=${new:+$new,}$option ;; esac
	done
	[ "$new" = "$old" ] || printf '"%s": "%s"\n' "$annotation" "$new"
}

# protect KIND/NAME SYNC_OPTION...: IgnoreExtraneous lets the Application be in sync although the object stays.
protect() {
	local object="$1" members
	shift
	members=$({ with_options "$object" sync-options "$@" && with_options "$object" compare-options IgnoreExtraneous; } | paste -sd, -)
	if [ -z "$members" ]; then return; fi
	request PATCH "$object" "{\"metadata\": {\"annotations\": {$members}}}" || [ "$status" = 404 ] || api_error PATCH "$object"
}

# protect_claims includes those of removed servers. Delete=false keeps them when the Application is deleted, as helm uninstall does.
protect_claims() {
	local claim
	fetch_all persistentvolumeclaims
	for claim in $(saved persistentvolumeclaims "metadata.name=data-$NAME-"); do
		# Without hooks, the Job's Role is permanent, and names only the claims in use.
		if [ -z "${RENDER:-}" ] || has "${claim#*/}" "$CLAIMS"; then protect "$claim" Prune=false Delete=false; fi
	done
}

# protect_pods: the pod templates have the annotations, but running pods may be older.
protect_pods() {
	local claim
	fetch_all pods
	for claim in $CLAIMS; do
		if [ -e "$work/pods/${claim#data-}" ]; then protect "pods/${claim#data-}" Prune=false; fi
	done
}

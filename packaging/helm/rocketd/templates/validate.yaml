{{- /* SPDX-License-Identifier: Apache-2.0 */}}
{{- /* Rejects values that would lose messages or a quorum, or leave the cluster unprotected. */}}
{{- /* _settings.tpl checks the configuration keys, scripts/check.sh the changes of an installed release, and values.schema.json the rest. */}}
{{- $v := .Values }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,27}$" (include "rocketd.name" .)) }}
{{- fail "the release name, with its overrides, must start with a letter, and have at most 28 letters, digits and hyphens, because it is part of Service names" }}
{{- end }}

{{- $names := list }}
{{- $brokers := 0 }}
{{- range $v.broker.groups }}
{{- if or (has .name $names) (regexMatch "^(namesrv|proxy|console|external)($|-)|^(state|resources)$|-[0-9]$" .name) }}
{{- fail (printf "broker.groups: the name %s occurs twice, or could equal that of another Service; use names such as broker-a and broker-b" .name) }}
{{- end }}
{{- $names = append $names .name }}
{{- $brokers = add $brokers .replicas }}
{{- end }}
{{- if and (gt $brokers 1) (or (not $v.nameserver.replicas) (not $v.proxy.replicas)) }}
{{- fail "more than one Broker needs nameserver.replicas and proxy.replicas of at least 1; start from values-production.yaml" }}
{{- end }}

{{- if $v.external.type }}
{{- if not (and $v.external.host $v.proxy.replicas) }}
{{- fail "external.type needs external.host, the address that clients connect to, and proxy.replicas of at least 1" }}
{{- else if eq (int $v.external.remotingPort) (int $v.external.grpcPort) }}
{{- fail "external.remotingPort and external.grpcPort must differ" }}
{{- else if not (or $v.auth.enabled $v.external.allowUnauthenticated) }}
{{- fail "external.type without auth.enabled lets anyone who reaches the port send and consume, because a load balancer or node forwards connections from a private address, which is trusted; set auth.enabled, or external.allowUnauthenticated" }}
{{- end }}
{{- end }}
{{- if and $v.tls.enforcing (not (include "rocketd.tlsSecret" .)) }}{{ fail "tls.enforcing needs tls.existingSecret or tls.enabled" }}{{ end }}
{{- if and $v.console.ingress.host (not $v.auth.enabled) }}{{ fail "console.ingress.host needs auth.enabled, whose accounts log in to the console" }}{{ end }}
{{- range $v.users }}
{{- if or .password .passwordFile (not $v.auth.enabled) (not $v.auth.usersSecret) }}
{{- fail (printf "users: %s needs auth.enabled, and its password in the Secret that auth.usersSecret names, not in the values" .name) }}
{{- else if has .name (list "admin" "inner") }}
{{- fail (printf "users: the chart manages the user %s" .name) }}
{{- end }}
{{- end }}

{{- if and $v.auth.prune (not $v.auth.enabled) }}{{ fail "auth.prune needs auth.enabled" }}{{ end }}
{{- range $list := list "topics" "groups" "users" }}
{{- range index $v $list }}
{{- $isNumber := has (kindOf .name) (list "float64" "int64") }}{{/* it may be intended, and gets a warning */}}
{{- if not (or (kindIs "string" .name) (and $isNumber (ne $list "users"))) }}
{{- fail (printf "%s: YAML has read a name as %v; put names such as 010 and on in quotes, or use --set-string" $list .name) }}
{{- end }}
{{- end }}
{{- end }}

{{- if $v.patches }}
{{- $objects := include "rocketd.objects" (list . "rocketd.brokers" "rocketd.nameservers" "rocketd.proxies" "rocketd.observe" "rocketd.jobs") | fromJson }}
{{- $ids := keys $objects }}
{{- range $objects }}{{ $ids = append $ids .kind }}{{ end }}
{{- range $id, $patch := $v.patches }}
{{- $managed := keys (pick $patch "kind" "data") (pick ($patch.metadata | default dict) "name" "namespace")
  (pick ($patch.spec | default dict) "replicas" "selector" "ordinals" "serviceName" "podManagementPolicy" "updateStrategy" "paused"
  "volumeClaimTemplates" "persistentVolumeClaimRetentionPolicy") }}
{{- if not (has $id $ids) }}
{{- fail (printf "patches: %s matches no object; use one of %s" $id (uniq $ids | sortAlpha | join ", ")) }}
{{- else if $managed }}
{{- fail (printf "patches.%s cannot set %s, which the chart manages" $id (sortAlpha $managed | join ", ")) }}
{{- end }}
{{- end }}
{{- end }}

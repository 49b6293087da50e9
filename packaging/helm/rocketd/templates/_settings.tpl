{{/* SPDX-License-Identifier: Apache-2.0 */}}
{{/* One check for the servers' configuration keys, whether they come from config, env, pod or patches. */}}

{{/*
Returns the keys that the user sets as a JSON list, with: server; where it is set; key, in lower case and without separators;
value, and its plain text; opaque, if the value is in a Secret or file; inFile; unsafe, the reason to reject it; and allowed, if it is in
allowUnsafe.
*/}}
{{- define "rocketd.settings" -}}
{{- $all := list }}
{{- range $server := list "broker" "nameserver" "proxy" }}
  {{- $values := get $.Values $server }}
  {{- range $key, $value := $values.config }}
    {{- $all = append $all (dict "server" $server "where" (printf "%s.config.%s" $server $key) "key" $key "value" $value "inFile" true) }}
  {{- end }}
  {{- $pods := dict (printf "%s.pod" $server) $values.pod }}
  {{- range $id, $patch := $.Values.patches }}{{ $_ := set $pods (printf "patches.%s" $id) (($patch.spec).template).spec }}{{ end }}
  {{- $lists := dict (printf "%s.env" $server) $values.env }}
  {{- range $where, $pod := $pods }}
    {{- range ($pod).containers }}{{ if eq .name $server }}{{ $_ := set $lists $where .env }}{{ end }}{{ end }}
  {{- end }}
  {{- range $where, $variables := $lists }}
    {{- range $variables }}
      {{- $entry := dict "server" $server "where" (printf "%s: %s" $where .name) }}
      {{- $value := toString (.value | default "") }}
      {{- if hasPrefix "JAVA_OPT" .name }}
        {{- range regexFindAll "-D[^= ]+=[^ ]*" $value -1 }}
          {{- $pair := trimPrefix "-D" . | trimPrefix "rocketmq." | splitn "=" 2 }}
          {{- $all = append $all (merge (dict "key" $pair._0 "value" $pair._1) $entry) }}
        {{- end }}
      {{- else if regexMatch "^(ROCKETD_.*|NAMESRV_ADDR|BROKER_ADDR|HOME)$" .name }}
        {{- $key := trimPrefix "ROCKETD_" .name }}
        {{- $opaque := or (not (empty .valueFrom)) (contains "$(" $value) (hasSuffix "_FILE" $key) }}
        {{- if ne $key "RESOURCES_FILE" }}{{ $key = trimSuffix "_FILE" $key }}{{ end }}
        {{- $all = append $all (merge (dict "key" $key "value" $value "opaque" $opaque) $entry) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- $allowed := regexReplaceAll "[-_.]" (.Values.allowUnsafe | default list | join " " | lower) "" | splitList " " }}
{{- range $all }}
  {{- $_ := set . "text" (toString .value | trimAll " \t\r\n\"'" | lower) }}
  {{- $_ = set . "key" (regexReplaceAll "[-_.]" .key "" | lower) }}
  {{- $_ = set . "allowed" (has .key $allowed) }}
  {{- $_ = set . "unsafe" (include "rocketd.unsafeSetting" (list $ .)) }}
{{- end }}
{{- toJson $all }}
{{- end }}

{{/* Prints why a setting is rejected, or nothing. Arguments: the root context, and an item of rocketd.settings. */}}
{{- define "rocketd.unsafeSetting" -}}
{{- $s := last . }}
{{- $managed := `brokerClusterName brokerName brokerId brokerRole brokerIP1 brokerIP2 brokerAddr bindAddress listenPort haListenPort haMasterAddress
  namesrvAddr electionVoters enableControllerMode enableDLegerCommitLog asyncLearner kvConfigPath resourcesFile proxyMode grpcServerPort
  remotingListenPort metricsExporterType metricsPromExporterHost metricsPromExporterPort authenticationEnabled authorizationEnabled
  namesrvAuthenticationEnabled home userHome` }}
{{- if or (has $s.key (regexSplit "\\s+" (lower $managed) -1)) (hasPrefix "storepath" $s.key) -}}
  cannot be set, because the chart manages this key
{{- else if and $s.inFile (has $s.key (list "objectstoreaccesskey" "objectstoresecretkey" "objectstoresessiontoken")) -}}
  would be stored in a ConfigMap: use archive.existingSecret
{{- else if and $s.inFile (regexMatch "password|secret|credential|authenticationuser|webhookurl|exporterheader" $s.key) -}}
  would be stored in a ConfigMap: set its ROCKETD_ variable from a Secret, in {{ $s.server }}.env
{{- else if $s.opaque }}
{{- else if and (eq $s.key "archiveurl") $s.text (not (hasPrefix "s3://" $s.text)) -}}
  must be s3://bucket/prefix, because a Broker's only volume is its store; leave it out to archive there
{{- else if eq $s.key "insyncreplicas" }}
  {{- range (first .).Values.broker.groups }}
    {{- if and (gt (int .replicas) 1) (or (lt (int $s.text) 2) (ge (int $s.text) (int .replicas))) -}}
      must be at least 2, or a lost volume loses messages, and less than the {{ .replicas }} replicas of {{ .name }}, or each restart stops sends
      {{- break }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* By key: a pattern of the dangerous values, and their consequence. */}}
{{- define "rocketd.dangers" -}}
enableelectuncleanmaster: ["^true", "allows the election of a replica that lacks acknowledged messages"]
filereservedtime: ["^(-|0+($|\\D))", "lets messages expire at once, whether or not they are consumed"]
timerprecisionms: [".", "must not change while scheduled messages are waiting, or the Broker does not start"]
authenticationdryrun: ["^true", "serves clients without valid credentials"]
authorizationdryrun: ["^true", "serves requests that lack a permission"]
authenticationwhitelist: [".", "serves these requests without credentials"]
authorizationwhitelist: [".", "serves these requests without a permission"]
innerlinkmode: ["^(plain|tls)", "lets unauthenticated peers replicate messages and vote"]
{{- end }}

{{/* Prints the bytes of a Kubernetes quantity. */}}
{{- define "rocketd.bytes" -}}
{{- $unit := regexFind "[a-zA-Z]*$" (toString .) }}
{{- $factors := dict "" 1 "m" 0.001 "k" 1e3 "M" 1e6 "G" 1e9 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 }}
{{- mulf (trimSuffix $unit (toString .)) (get $factors $unit | default 1e12) | int64 }}
{{- end }}

{{/* Fails on an unsafe setting, and prints a line for each dangerous one. */}}
{{- define "rocketd.warnings" -}}
{{- $warnings := list }}
{{- $dangers := include "rocketd.dangers" . | fromYaml }}
{{- $brokerKeys := dict }}
{{- range include "rocketd.settings" . | fromJsonArray }}
  {{- if eq .server "broker" }}{{ $_ := set $brokerKeys .key (ternary "unknown" .text (not (empty .opaque))) }}{{ end }}
  {{- $danger := get $dangers .key }}
  {{- if and .unsafe (or (not .allowed) (and .inFile (hasPrefix "storepath" .key))) }}
    {{- fail (printf "%s %s%s" .where .unsafe (ternary ". To keep it anyway, list the key in allowUnsafe" "" (not .inFile))) }}
  {{- else if .unsafe }}
    {{- $warnings = append $warnings (printf "%s %s; allowUnsafe overrides this" .where .unsafe) }}
  {{- else if and .opaque (or $danger (has .key (list "insyncreplicas" "archiveurl"))) }}
    {{- $warnings = append $warnings (printf "%s can be dangerous, and the chart cannot see its value; set it in %s.config" .where .server) }}
  {{- else if and $danger (regexMatch (first $danger) .text) }}
    {{- $warnings = append $warnings (printf "%s %s" .where (last $danger)) }}
  {{- end }}
{{- end }}
{{- if and (hasPrefix "s3://" (get $brokerKeys "archiveurl")) (not $brokerKeys.objectstoreendpoint) }}
  {{- fail "archiveUrl needs broker.config.objectStoreEndpoint, the URL of the S3 server" }}
{{- end }}
{{- range $server, $unused := dict "nameserver" (list "config" "env" "pod") "proxy" (list "env" "pod") }}
  {{- range $unused }}
    {{- if and (index $.Values $server .) (not (index $.Values $server "replicas")) }}
      {{- $warnings = append $warnings (printf "%s.%s has no effect, because %s.replicas is 0" $server . $server) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if and .Values.external.type (not .Values.auth.enabled) }}
  {{- $warnings = append $warnings "external.allowUnauthenticated admits everyone who reaches the external Service: its clients seem to have private addresses" }}
{{- end }}
{{- range concat (.Values.topics | default list) (.Values.groups | default list) }}
  {{- if not (kindIs "string" .name) }}
    {{- $warnings = append $warnings (printf "YAML has read the name of a topic or group as the number %v; put names such as 010 in quotes" .name) }}
  {{- end }}
{{- end }}

{{- range $id, $object := include "rocketd.objects" (list . "rocketd.brokers" "rocketd.nameservers" "rocketd.proxies" "rocketd.observe") | fromJson }}
  {{- if and (eq .kind "Ingress") (not .spec.tls) }}
    {{- $warnings = append $warnings (printf "%s has no TLS, so passwords may cross the network in plaintext; set console.ingress.tlsSecret" $id) }}
  {{- end }}
  {{- with (.spec).template }}
    {{- $server := first .spec.containers }}
    {{- $minimum := ternary "128Mi" "256Mi" (eq $server.name "nameserver") }}
    {{- $limit := (($server.resources).limits).memory | default $minimum }}
    {{- if lt (include "rocketd.bytes" $limit | int64) (include "rocketd.bytes" $minimum | int64) }}
      {{- $warnings = append $warnings (printf "%s has a memory limit below %s, and may be killed under load" $id $minimum) }}
    {{- end }}
    {{- if or $server.envFrom $server.command }}
      {{- $warnings = append $warnings (printf "%s has envFrom or a command, whose settings the chart cannot check" $id) }}
    {{- end }}
    {{- if hasSuffix ":latest" $server.image }}
      {{- $warnings = append $warnings "the image tag is latest, so a new chart version does not upgrade the servers; set image.tag to \"\"" }}
    {{- end }}
    {{- $store := dict "name" "data" "mountPath" "/home/rocketmq/store" "subPath" "store" }}
    {{- if and (eq $server.name "broker") (not (has $store $server.volumeMounts)) }}
      {{- fail (printf "%s must keep its mount at %s, or the Broker would start empty" $id $store.mountPath) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- uniq $warnings | join "\n" }}
{{- end }}

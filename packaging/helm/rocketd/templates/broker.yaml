{{- /* SPDX-License-Identifier: Apache-2.0 */}}
{{- /* For each replica group: its broker.conf, a StatefulSet whose ordinals are the Brokers' IDs, and a Service for each pod. */}}

{{- define "rocketd.brokerConfig" }}
{{- $root := first . }}{{ $group := last . }}{{ $v := $root.Values }}
{{- $keys := dict "brokerClusterName" $v.clusterName "brokerName" $group.name "metricsExporterType" "PROM" "metricsPromExporterHost" "0.0.0.0" }}
{{- with $v.console.ingress.host }}{{ $_ := set $keys "consoleHosts" . }}{{ end }}
{{- if $v.auth.enabled }}
{{- $_ := merge $keys (dict "authenticationEnabled" true "authorizationEnabled" true "innerLinkMode" "enforcing") }}
{{- if $v.nameserver.replicas }}{{ $_ = set $keys "consoleBrokers" "*" }}{{ else }}{{ $_ = set $keys "namesrvAuthenticationEnabled" true }}{{ end }}
{{- end }}
{{- if not $v.nameserver.replicas }}{{ $_ := set $keys "namesrvAddr" "127.0.0.1:9876" }}{{ end }}
{{- if gt (int $group.replicas) 1 }}
{{- $voters := list }}
{{- range until (int $group.replicas) }}
{{- $voters = append $voters (printf "%d@%s-%s-%d.%s:10913" (add1 .) (include "rocketd.name" $root) $group.name (add1 .) (include "rocketd.domain" $root)) }}
{{- end }}
{{- $_ := merge $keys (dict "electionVoters" (join ";" $voters) "inSyncReplicas" 2 "shutdownRelayMillis" 35000) }}
{{- end }}
{{- range $key, $value := $v.broker.config }}{{ $_ := set $keys $key $value }}{{ end }}
{{- include "rocketd.properties" $keys }}
{{- end }}

{{- /* Not empty if S3 credentials also come from elsewhere. The key files would conflict with them, or lack their session token. */}}
{{- define "rocketd.otherArchiveCredentials" }}
{{- range include "rocketd.settings" . | fromJsonArray }}
  {{- if and (eq .server "broker") (regexMatch "^objectstore(accesskey|secretkey|instancerole)$" .key) (ne .text "false") }}true{{ end }}
{{- end }}
{{- range .Values.broker.env }}
  {{- if has .name (list "AWS_ACCESS_KEY_ID" "AWS_SECRET_ACCESS_KEY" "AWS_SESSION_TOKEN") }}true{{ end }}
{{- end }}
{{- end }}

{{- define "rocketd.brokerSpec" }}
{{- $root := first . }}{{ $group := last . }}{{ $v := $root.Values }}
{{- $standalone := not $v.nameserver.replicas }}
{{- $keyFiles := and ($v.archive).existingSecret (not (include "rocketd.otherArchiveCredentials" $root)) }}
terminationGracePeriodSeconds: {{ add 120 (div (int ($v.broker.config.shutdownRelayMillis | default 35000)) 1000) }}
{{ include "rocketd.affinity" (list $root "broker" $group.name) }}
containers:
  - name: broker
    args: [sh, {{ ternary "standalone" "mqbroker" $standalone }}, -c, /etc/rocketd/conf/broker.conf, --enable-proxy={{ not $v.proxy.replicas }}]
    env:
      - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
      - {name: ROCKETD_BROKER_IP1, value: "$(POD_NAME).{{ include "rocketd.domain" $root }}"}
      {{- if gt (int $group.replicas) 1 }}
      - {name: ROCKETD_BROKER_ID, valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}}
      {{- end }}
      {{- if not $v.proxy.replicas }}
      - {name: RMQ_PROXY_HOME, value: /etc/rocketd}
      {{- end }}
      {{- include "rocketd.accountEnv" $root | nindent 6 }}
      {{- if $keyFiles }}
      - {name: ROCKETD_OBJECT_STORE_ACCESS_KEY_FILE, value: /etc/rocketd/archive/AWS_ACCESS_KEY_ID}
      - {name: ROCKETD_OBJECT_STORE_SECRET_KEY_FILE, value: /etc/rocketd/archive/AWS_SECRET_ACCESS_KEY}
      {{- else if ($v.archive).existingSecret }}
      {{- range list "AWS_ACCESS_KEY_ID" "AWS_SECRET_ACCESS_KEY" }}
      - {name: {{ . }}, valueFrom: {secretKeyRef: {name: {{ quote $v.archive.existingSecret }}, key: {{ . }}}}}
      {{- end }}
      {{- end }}
      {{- with $v.broker.env }}{{ toYaml . | nindent 6 }}{{ end }}
    ports:
      - {name: remoting, containerPort: 10911}
      - {name: http, containerPort: 5557}
    {{- include "rocketd.probes" "/readyz?sync" | nindent 4 }}
    resources: {{ toJson $v.broker.resources }}
    volumeMounts:
      - {name: conf, mountPath: /etc/rocketd/conf}
      - {name: data, mountPath: /home/rocketmq/store, subPath: store}
      {{- if $standalone }}
      - {name: data, mountPath: /home/rocketmq/namesrv, subPath: namesrv}
      {{- end }}
      {{- if $keyFiles }}{{/* without subPath, so that the kubelet updates the files */}}
      - {name: archive-keys, mountPath: /etc/rocketd/archive, readOnly: true}
      {{- end }}
volumes:
  - {name: conf, configMap: {name: {{ include "rocketd.mountedConfig" (list $root $group.name) }}}}
  {{- if $keyFiles }}
  - {name: archive-keys, secret: {secretName: {{ quote $v.archive.existingSecret }}}}
  {{- end }}
{{- end }}

{{- define "rocketd.brokers" }}
{{- range $group := .Values.broker.groups }}
{{- $name := printf "%s-%s" (include "rocketd.name" $) .name }}
{{- $selector := include "rocketd.selector" (list $ "broker" .name) }}
{{- $files := dict "broker.conf" (include "rocketd.brokerConfig" (list $ .) | trim) }}
{{- if not $.Values.proxy.replicas }}{{ $_ := set $files "rmq-proxy.json" (toJson $.Values.proxy.config) }}{{ end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- $selector | nindent 4 }}
data: {{- toYaml $files | nindent 2 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- $selector | nindent 4 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ .replicas }}
  ordinals: {start: 1}
  podManagementPolicy: Parallel # the first election needs all voters
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- $selector | nindent 8 }}
      annotations: {{- include "rocketd.statefulPodAnnotations" (list (toJson $files) $.Values.broker.podAnnotations) | nindent 8 }}
    spec: {{- include "rocketd.podSpec" (list $ (include "rocketd.brokerSpec" (list $ .)) $.Values.broker.pod) | nindent 6 }}
  {{- $storage := deepCopy $.Values.broker.storage }}
  {{- include "rocketd.merge" (list $storage (.storage | default dict)) }}
  volumeClaimTemplates: {{- include "rocketd.volumeClaim" (list $storage (dict "rocketd/replicas" (toString .replicas) "rocketd/clusterName" $.Values.clusterName)) | nindent 4 }}
{{- range until (int .replicas) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ add1 . }}
  labels: {{- $selector | nindent 4 }}
spec:
  publishNotReadyAddresses: true # a replica must be reachable to get in sync, and while it relays requests before it stops
  selector:
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ add1 . }}
  ports:
    - {name: vip, port: 10909}
    - {name: remoting, port: 10911}
    - {name: replication, port: 10912}
    - {name: election, port: 10913}
    {{- if eq (int $group.replicas) 1 }}
    - {name: proxy, port: 8080}
    - {name: grpc, port: 8081}
    {{- end }}
{{- end }}
{{- if gt (int .replicas) 1 }}
---
{{ include "rocketd.disruptionBudget" (list $name $selector) }}
{{- end }}
{{- end }}

{{- if .Values.networkPolicy }}
{{- $brokers := include "rocketd.selector" (list . "broker") | fromYaml | toJson }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "rocketd.name" . }}-broker
  labels: {{- include "rocketd.labels" . | nindent 4 }}
spec:
  podSelector: {matchLabels: {{ $brokers }}}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 5557}, {port: 8080}, {port: 8081}, {port: 9876}, {port: 10909}, {port: 10911}]
    {{- range concat (.Values.broker.pod.containers | default list) (.Values.broker.pod.initContainers | default list) }}
    {{- if ne .name "broker" }}
    {{- range .ports }}
    - ports: [{port: {{ .containerPort }}, protocol: {{ .protocol | default "TCP" }}}]
    {{- end }}
    {{- end }}
    {{- end }}
    - ports: [{port: 10912}, {port: 10913}]
      from: [{podSelector: {matchLabels: {{ $brokers }}}}]
{{- end }}
{{- end }}

{{- include "rocketd.print" (list . "rocketd.brokers") }}

{{- /* SPDX-License-Identifier: Apache-2.0 */}}
{{- /* The Proxies, which serve gRPC clients, and all clients outside Kubernetes. */}}

{{- define "rocketd.proxySpec" }}
{{ include "rocketd.affinity" (list . "proxy") }}
containers:
  - name: proxy
    args: [sh, mqproxy, -pc, /etc/rocketd/conf/rmq-proxy.json]
    {{- if or .Values.auth.enabled .Values.proxy.env }}
    env:
      {{- include "rocketd.innerEnv" . | nindent 6 }}
      {{- with .Values.proxy.env }}{{ toYaml . | nindent 6 }}{{ end }}
    {{- end }}
    ports:
      - {name: remoting, containerPort: 8080}
      - {name: grpc, containerPort: 8081}
      - {name: http, containerPort: 5557}
    {{- include "rocketd.probes" "/readyz" | nindent 4 }}
    lifecycle: {preStop: {exec: {command: [sleep, "5"]}}} # until the Services have stopped sending new connections here
    resources: {{ toJson .Values.proxy.resources }}
    volumeMounts:
      - {name: conf, mountPath: /etc/rocketd/conf}
volumes:
  - {name: conf, configMap: {name: {{ include "rocketd.mountedConfig" (list . "proxy") }}}}
{{- end }}

{{- define "rocketd.proxies" }}
{{- $name := printf "%s-proxy" (include "rocketd.name" .) }}
{{- $replicas := int .Values.proxy.replicas }}
{{- $selector := include "rocketd.selector" (list . (include "rocketd.componentOf" (list . "proxy"))) }}
{{- $external := .Values.external }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "rocketd.labels" . | nindent 4 }}
spec:
  {{- if include "rocketd.hooks" . }}{{/* otherwise see scripts/rollout.sh */}}
  selector: {{- $selector | nindent 4 }}
  {{- end }}
  ports:
    - {name: remoting, port: 8080}
    - {name: grpc, port: 8081}
{{- if $replicas }}
{{- $access := ternary (printf "%s.%s:8080" $name (include "rocketd.domain" .)) (printf "%s:%d" $external.host (int $external.remotingPort)) (empty $external.type) }}
{{- $keys := dict "proxyClusterName" .Values.clusterName "rocketMQClusterName" .Values.clusterName "metricsExporterType" "PROM" "remotingAccessAddr" $access
  "useEndpointPortFromRequest" true "authenticationEnabled" .Values.auth.enabled "authorizationEnabled" .Values.auth.enabled }}
{{- range $key, $value := .Values.proxy.config }}{{ $_ := set $keys $key $value }}{{ end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- $selector | nindent 4 }}
data: {{- dict "rmq-proxy.json" (toPrettyJson $keys) | toYaml | nindent 2 }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{- $selector | nindent 4 }}
spec:
  replicas: {{ $replicas }}
  minReadySeconds: 5
  strategy:
    {{- /* With required anti-affinity, an additional pod may find no node. */}}
    {{- $surge := or (eq $replicas 1) (eq .Values.antiAffinity "preferred") }}
    rollingUpdate: {maxSurge: {{ ternary 1 0 $surge }}, maxUnavailable: {{ ternary 0 1 $surge }}}
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- $selector | nindent 8 }}
      annotations: {{- merge (dict "rocketd/config" (toJson $keys | sha256sum)) .Values.proxy.podAnnotations | toYaml | nindent 8 }}
    spec: {{- include "rocketd.podSpec" (list . (include "rocketd.proxySpec" .) .Values.proxy.pod) | nindent 6 }}
{{- if gt $replicas 1 }}
---
{{ include "rocketd.disruptionBudget" (list $name $selector) }}
{{- end }}
{{- end }}
{{- if $external.type }}
{{- $nodePort := eq $external.type "NodePort" }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "rocketd.name" . }}-external
  labels: {{- $selector | nindent 4 }}
  annotations: {{ toJson $external.annotations }}
spec:
  type: {{ $external.type }}
  selector: {{- $selector | nindent 4 }}
  ports:
    - {name: remoting, port: {{ $external.remotingPort }}, targetPort: remoting{{ if $nodePort }}, nodePort: {{ $external.remotingPort }}{{ end }}}
    - {name: grpc, port: {{ $external.grpcPort }}, targetPort: grpc{{ if $nodePort }}, nodePort: {{ $external.grpcPort }}{{ end }}}
{{- end }}
{{- end }}

{{- include "rocketd.print" (list . "rocketd.proxies") }}

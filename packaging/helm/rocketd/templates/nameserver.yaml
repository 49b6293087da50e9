{{- /* SPDX-License-Identifier: Apache-2.0 */}}
{{- /* The NameServers. Clients use one Service for all; Brokers and Proxies address each one. */}}

{{- define "rocketd.nameserverSpec" }}
{{ include "rocketd.affinity" (list . "nameserver") }}
containers:
  - name: nameserver
    args: [sh, mqnamesrv, -c, /etc/rocketd/conf/namesrv.conf]
    {{- if or .Values.auth.enabled .Values.nameserver.env }}
    env:
      {{- include "rocketd.accountEnv" . | nindent 6 }}
      {{- with .Values.nameserver.env }}{{ toYaml . | nindent 6 }}{{ end }}
    {{- end }}
    ports:
      - {name: remoting, containerPort: 9876}
      - {name: http, containerPort: 5558}
    {{- include "rocketd.probes" "/readyz" | nindent 4 }}
    startupProbe:
      exec: {command: [sh, -c, {{ .Files.Get "scripts/nameserver-started.sh" | replace "$" "$$" | toJson }}, sh, {{ include "rocketd.name" . }}-namesrv]}
      periodSeconds: 3
      timeoutSeconds: 30
      failureThreshold: 1200
    lifecycle: {preStop: {exec: {command: [sleep, "5"]}}} # until the Service has stopped sending new connections here
    resources: {{ toJson .Values.nameserver.resources }}
    volumeMounts:
      - {name: conf, mountPath: /etc/rocketd/conf}
      - {name: data, mountPath: /home/rocketmq/namesrv, subPath: namesrv}
volumes:
  - {name: conf, configMap: {name: {{ include "rocketd.mountedConfig" (list . "namesrv") }}}}
{{- end }}

{{- define "rocketd.nameservers" }}
{{- $name := printf "%s-namesrv" (include "rocketd.name" .) }}
{{- $replicas := int .Values.nameserver.replicas }}
{{- $selector := include "rocketd.selector" (list . (include "rocketd.componentOf" (list . "nameserver"))) }}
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
    - {name: remoting, port: 9876}
{{- if $replicas }}
{{- $keys := dict "metricsExporterType" "PROM" "metricsPromExporterHost" "0.0.0.0" "namesrvAuthenticationEnabled" .Values.auth.enabled }}
{{- range $key, $value := .Values.nameserver.config }}{{ $_ := set $keys $key $value }}{{ end }}
{{- $config := include "rocketd.properties" $keys | trim }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- $selector | nindent 4 }}
data: {{- dict "namesrv.conf" $config | toYaml | nindent 2 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- $selector | nindent 4 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ $replicas }}
  ordinals: {start: 1}
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- $selector | nindent 8 }}
      annotations: {{- include "rocketd.statefulPodAnnotations" (list $config .Values.nameserver.podAnnotations) | nindent 8 }}
    spec: {{- include "rocketd.podSpec" (list . (include "rocketd.nameserverSpec" .) .Values.nameserver.pod) | nindent 6 }}
  volumeClaimTemplates: {{- include "rocketd.volumeClaim" (list .Values.nameserver.storage dict) | nindent 4 }}
{{- range until $replicas }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ add1 . }}
  labels: {{- $selector | nindent 4 }}
spec:
  publishNotReadyAddresses: true # a restarted NameServer is ready when the Brokers have registered again
  selector:
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ add1 . }}
  ports:
    - {name: remoting, port: 9876}
{{- end }}
{{- if gt $replicas 1 }}
---
{{ include "rocketd.disruptionBudget" (list $name $selector) }}
{{- end }}
{{- end }}
{{- end }}

{{- include "rocketd.print" (list . "rocketd.nameservers") }}

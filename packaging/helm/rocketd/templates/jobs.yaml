{{- /* SPDX-License-Identifier: Apache-2.0 */}}
{{- /* The declared resources, and the Jobs that apply them, add and drain replica groups, and test the release. */}}

{{- /* Arguments: the root context, a name, the hook, a script, its variables, and whether it needs the declared resources. */}}
{{- define "rocketd.job" }}
{{- $root := first . }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $root.Release.Name }}-{{ index . 1 }}
  labels: {{- include "rocketd.selector" (list $root "job") | nindent 4 }}
  annotations:
    helm.sh/hook: {{ index . 2 }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: {{- include "rocketd.selector" (list $root "job") | nindent 8 }}
    spec: {{- include "rocketd.podSpec" (list $root (include "rocketd.jobSpec" .) (pick $root.Values.broker.pod "nodeSelector" "tolerations")) | nindent 6 }}
{{- end }}

{{- define "rocketd.jobSpec" }}
{{- $root := first . }}
restartPolicy: Never
containers:
  - name: mqadmin
    args: [sh, -ec, {{ $root.Files.Get (printf "scripts/%s.sh" (index . 3)) | replace "$" "$$" | toJson }}]
    env:
      - {name: CLUSTER, value: {{ quote $root.Values.clusterName }}}
      {{- range $name, $value := index . 4 }}
      - {name: {{ $name }}, value: {{ quote $value }}}
      {{- end }}
      {{- include "rocketd.adminEnv" $root | nindent 6 }}
    resources: {requests: {cpu: 50m, memory: 128Mi}, limits: {memory: 128Mi}}
    {{- if index . 5 }}
    volumeMounts:
      - {name: resources, mountPath: /etc/rocketd/resources}
      {{- if $root.Values.users }}
      - {name: users, mountPath: /etc/rocketd/users}
      {{- end }}
volumes:
  - {name: resources, configMap: {name: {{ $root.Release.Name }}-resources}}
  {{- if $root.Values.users }}
  - {name: users, secret: {secretName: {{ quote $root.Values.auth.usersSecret }}}}
  {{- end }}
    {{- end }}
{{- end }}

{{- $users := list }}
{{- range .Values.users }}
{{- $users = append $users (merge (dict "passwordFile" (printf "/etc/rocketd/users/%s" .name)) .) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-resources
  labels: {{- include "rocketd.labels" . | nindent 4 }}
data:
  resources.yaml: |
    {{- dict "topics" .Values.topics "groups" .Values.groups "users" $users | toYaml | nindent 4 }}

{{- $installed := include "rocketd.installed" . | fromJson }}
{{- $wanted := list }}{{ $added := list }}{{ $removed := list }}
{{- range .Values.broker.groups }}
{{- $wanted = append $wanted .name }}
{{- if and $installed (not (hasKey $installed .name)) }}{{ $added = append $added .name }}{{ end }}
{{- end }}
{{- range $name, $_ := $installed }}
{{- if not (has $name $wanted) }}{{ $removed = append $removed $name }}{{ end }}
{{- end }}

{{- /* A rollback runs the Jobs as they were rendered for the earlier revision, which could not know what it adds or removes. */}}
{{- $apply := dict "RELEASE" .Release.Name "DOMAIN" (include "rocketd.domain" .) "WANTED" (join " " $wanted) "JOIN_SECONDS" (int .Values.scaling.joinSeconds) }}
{{- include "rocketd.job" (list . "apply" "post-install,post-upgrade" "apply" (merge (dict "ADDED" (join " " $added) "REMOVED" (join " " $removed)) $apply) true) }}
{{- include "rocketd.job" (list . "apply-for-rollback" "post-rollback" "apply" $apply true) }}

{{- $drain := dict "RELEASE" .Release.Name "DOMAIN" (include "rocketd.domain" .) "WANTED" (join " " $wanted) "DRAIN_SECONDS" (int .Values.scaling.drainSeconds)
  "DRAIN_OPTIONS" .Values.scaling.drainOptions }}
{{- if .Values.nameserver.replicas }}{{/* validate.yaml rejects an upgrade from several groups to one pod */}}
{{- include "rocketd.job" (list . "drain" "pre-upgrade" "drain" (merge (dict "REMOVED" (join " " $removed)) $drain) false) }}
{{- end }}
{{- include "rocketd.job" (list . "drain-for-rollback" "pre-rollback" "drain" $drain false) }}

{{- include "rocketd.job" (list . "test" "test" "test" (dict "PROXY" (printf "%s-proxy.%s" .Release.Name (include "rocketd.domain" .))) false) }}

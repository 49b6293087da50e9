{{/* SPDX-License-Identifier: Apache-2.0 */}}
{{/* The last step for every object: common labels, the user's patches, and the paused rollouts of a render without hooks. */}}

{{/* Not empty if the tool runs Helm hooks. Helm and Argo CD pass the cluster's kinds, and a plain `helm template` does not. */}}
{{- define "rocketd.hooks" -}}
{{- $hooks := (.Values.upgrade).hooks }}
{{- if not (kindIs "bool" $hooks) }}{{ $hooks = .Capabilities.APIVersions.Has "apps/v1/StatefulSet" }}{{ end }}
{{- if $hooks }}true{{ end }}
{{- end }}

{{/* Identifies the chart and the values of a render. */}}
{{- define "rocketd.render" -}}
{{ list .Chart.Version .Chart.AppVersion .Values (.Files.Glob "scripts/*").AsConfig | toJson | sha256sum | trunc 10 }}
{{- end }}

{{/* The ConfigMap that a pod mounts (see scripts/rollout.sh). Arguments: the root context, and the workload's suffix. */}}
{{- define "rocketd.mountedConfig" -}}
{{ include "rocketd.name" (first .) }}-{{ last . }}{{ if not (include "rocketd.hooks" (first .)) }}.checked{{ end }}
{{- end }}

{{/* Merges the second map into the first, and prints nothing. Null deletes a key. The lists in $ids are merged by item; others are replaced. */}}
{{- define "rocketd.merge" -}}
{{- $into := first . }}
{{- $ids := dict "containers" "name" "initContainers" "name" "volumes" "name" "env" "name" "imagePullSecrets" "name" "ports" "name"
  "volumeMounts" "mountPath" }}
{{- range $key, $value := last . }}
  {{- $old := get $into $key }}
  {{- if kindIs "invalid" $value }}
    {{- $_ := unset $into $key }}
  {{- else if and (kindIs "map" $old) (kindIs "map" $value) }}
    {{- include "rocketd.merge" (list $old $value) }}
  {{- else if and (hasKey $ids $key) (kindIs "slice" $old) (kindIs "slice" $value) }}
    {{- $id := get $ids $key }}
    {{- range $item := $value }}
      {{- $match := dict }}
      {{- range $old }}{{ if and (get $item $id) (eq (get . $id) (get $item $id)) }}{{ $match = . }}{{ end }}{{ end }}
      {{- if or (not $match) (contains "$(" (toString $item.value)) }}{{/* $(NAME) only expands after the variable NAME */}}
        {{- $old = append (without $old $match) $match }}
      {{- end }}
      {{- if has $key (list "env" "volumes") }}{{/* each has exactly one source */}}
        {{- range keys $match }}{{ $_ := unset $match . }}{{ end }}
      {{- end }}
      {{- include "rocketd.merge" (list $match $item) }}
    {{- end }}
    {{- $_ := set $into $key $old }}
  {{- else }}
    {{- $_ := set $into $key (deepCopy $value) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Returns the finished objects as JSON, by KIND/NAME. Arguments: the root context, and templates that print YAML documents. */}}
{{- define "rocketd.objects" -}}
{{- $root := first . }}
{{- $labels := $root.Values.commonLabels | default dict }}
{{- $render := "" }}
{{- if not (include "rocketd.hooks" $root) }}{{ $render = include "rocketd.render" $root }}{{ end }}
{{- $all := dict }}
{{- range rest . }}
  {{- range include . $root | splitList "\n---\n" }}
    {{- with $object := fromYaml . }}
      {{- with .Error }}{{ fail . }}{{ end }}
      {{- $_ := set .metadata "namespace" $root.Release.Namespace }}
      {{- $_ = merge .metadata.labels $labels }}
      {{- with (.spec).template }}{{ $_ = merge .metadata.labels $labels }}{{ end }}
      {{- $id := printf "%s/%s" .kind .metadata.name }}
      {{- range list .kind $id }}
        {{- include "rocketd.merge" (list $object (get ($root.Values.patches | default dict) . | default dict)) }}
      {{- end }}
      {{- if and $render (has .kind (list "ConfigMap" "StatefulSet" "Deployment")) }}
        {{- $_ = merge .metadata (dict "annotations" (dict "rocketd/render" $render)) }}
        {{- if eq .kind "Deployment" }}{{ $_ = set .spec "paused" true }}{{ end }}
        {{- if eq .kind "StatefulSet" }}{{ $_ = set .spec "updateStrategy" (dict "rollingUpdate" (dict "partition" 1000)) }}{{ end }}
      {{- end }}
      {{- $_ = set $all $id . }}
    {{- end }}
  {{- end }}
{{- end }}
{{- toJson $all }}
{{- end }}

{{/* Prints the result of rocketd.objects as YAML documents. */}}
{{- define "rocketd.print" -}}
{{- range include "rocketd.objects" . | fromJson }}
---
{{ toYaml . }}
{{- end }}
{{ end }}

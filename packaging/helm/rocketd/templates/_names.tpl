{{/* SPDX-License-Identifier: Apache-2.0 */}}
{{/* Names, labels and addresses. Each server pod has a Service of its own, so its address survives restarts and DNS caches. */}}

{{- define "rocketd.labels" -}}
app.kubernetes.io/name: rocketd
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Arguments: the root context, a component and, for a Broker, its group's name. */}}
{{- define "rocketd.selector" -}}
{{ include "rocketd.labels" (first .) }}
app.kubernetes.io/component: {{ index . 1 }}
{{- if gt (len .) 2 }}
rocketd/group: {{ index . 2 | quote }}
{{- end }}
{{- end }}

{{- define "rocketd.domain" }}{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}{{ end }}

{{/* All NameServers, for servers and admin tools. */}}
{{- define "rocketd.namesrvAddr" -}}
{{- $all := list }}
{{- range until (int .Values.nameserver.replicas) }}
{{- $all = append $all (printf "%s-namesrv-%d.%s:9876" $.Release.Name (add1 .) (include "rocketd.domain" $)) }}
{{- end }}
{{- join ";" $all | default (printf "%s-namesrv.%s:9876" .Release.Name (include "rocketd.domain" .)) }}
{{- end }}

{{- define "rocketd.authSecret" }}{{ .Values.auth.existingSecret | default (printf "%s-auth" .Release.Name) }}{{ end }}

{{- define "rocketd.onePod" }}{{ not (or .Values.nameserver.replicas .Values.proxy.replicas) }}{{ end }}

{{/* The settings that cannot change in a rolling update, as annotations of a Broker's StatefulSet. */}}
{{- define "rocketd.fixed" -}}
rocketd/auth.enabled: {{ .Values.auth.enabled | quote }}
rocketd/tls: {{ not (empty .Values.tls.existingSecret) | quote }}
{{- end }}

{{/* The installed replica groups as JSON, by name. It is empty with `helm template`, which does not query Kubernetes. */}}
{{- define "rocketd.installed" -}}
{{- $found := dict }}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
{{- $labels := .metadata.labels | default dict }}
{{- if and (eq (get $labels "app.kubernetes.io/instance") $.Release.Name) (hasKey $labels "rocketd/group") }}
{{- $_ := set $found (get $labels "rocketd/group") (.metadata.annotations | default dict) }}
{{- end }}
{{- end }}
{{- toJson $found }}
{{- end }}

{{/* A properties file. Helm reads all numbers as floats, and would print 1073741824 with an exponent. */}}
{{- define "rocketd.properties" -}}
{{- range $key, $value := . }}
{{- if and (kindIs "float64" $value) (eq (floor $value) $value) }}{{ $value = int64 $value }}{{ end }}
{{ $key }}={{ toString $value | replace "\\" "\\\\" }}
{{- end }}
{{- end }}

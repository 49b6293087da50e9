{{/* SPDX-License-Identifier: Apache-2.0 */}}
{{/* Names, labels and addresses. Each server pod has a Service of its own, so its address survives restarts and DNS caches. */}}

{{/* The prefix of all names. */}}
{{- define "rocketd.name" }}{{ .Values.fullnameOverride | default (list .Release.Name .Values.nameOverride | compact | join "-") }}{{ end }}

{{- define "rocketd.app" }}{{ .Values.nameOverride | default .Values.fullnameOverride | default "rocketd" }}{{ end }}

{{- define "rocketd.labels" -}}
app.kubernetes.io/name: {{ include "rocketd.app" . | quote }}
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
{{- $all = append $all (printf "%s-namesrv-%d.%s:9876" (include "rocketd.name" $) (add1 .) (include "rocketd.domain" $)) }}
{{- end }}
{{- join ";" $all | default (printf "%s-namesrv.%s:9876" (include "rocketd.name" .) (include "rocketd.domain" .)) }}
{{- end }}

{{- define "rocketd.authSecret" }}{{ .Values.auth.existingSecret | default (printf "%s-auth" (include "rocketd.name" .)) }}{{ end }}

{{/* Not empty if scripts/certificate.sh generates the certificate. */}}
{{- define "rocketd.generatesTLS" }}{{ if and .Values.tls.enabled (not .Values.tls.existingSecret) }}true{{ end }}{{ end }}

{{/* Empty without TLS. */}}
{{- define "rocketd.tlsSecret" }}
{{- if include "rocketd.generatesTLS" . }}{{ include "rocketd.name" . }}-generated-tls{{ else }}{{ .Values.tls.existingSecret | default "" }}{{ end }}
{{- end }}

{{/* The component whose pods run the NameServers or the Proxies. Arguments: the root context, and nameserver or proxy. */}}
{{- define "rocketd.componentOf" }}{{ if (get (first .).Values (last .)).replicas }}{{ last . }}{{ else }}broker{{ end }}{{ end }}

{{/* A properties file. Helm reads all numbers as floats, and would print 1073741824 with an exponent. */}}
{{- define "rocketd.properties" -}}
{{- range $key, $value := . }}
{{- if and (kindIs "float64" $value) (eq (floor $value) $value) }}{{ $value = int64 $value }}{{ end }}
{{ $key }}={{ toString $value | replace "\\" "\\\\" }}
{{- end }}
{{- end }}

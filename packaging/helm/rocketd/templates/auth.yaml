{{- /* SPDX-License-Identifier: Apache-2.0 */}}
{{- /* Generated passwords. The Brokers store them at their first start, so the Secret outlives upgrades and the release, as the volumes do. */}}
{{- if and .Values.auth.enabled (not .Values.auth.existingSecret) }}
{{- $name := include "rocketd.authSecret" . }}
{{- $saved := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
{{- if not $saved }}
{{- range (lookup "v1" "Pod" .Release.Namespace "").items }}
{{- if and (eq (dig "labels" "app.kubernetes.io/instance" "" .metadata) $.Release.Name) (contains (printf "%q" "inner-password") (toJson .spec)) }}
{{- fail (printf "the Secret %s is missing, and the Brokers would not accept new passwords; restore it, or set auth.existingSecret" $name) }}
{{- end }}
{{- end }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "rocketd.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
data:
  {{- range list "admin-password" "inner-password" }}
  {{ . }}: {{ get $saved . | default (randAlphaNum 32 | b64enc) | quote }}
  {{- end }}
{{- end }}

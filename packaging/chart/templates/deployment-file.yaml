# SPDX-License-Identifier: Apache-2.0
{{- if .Values.deployment }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-deployment
  labels: {{- include "pyralog.labels" . | nindent 4 }}
data:
  deployment.json: |
    {{- dict "deployment" .Values.deployment | toPrettyJson | nindent 4 }}
{{- end }}

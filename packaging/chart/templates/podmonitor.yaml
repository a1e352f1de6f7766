# SPDX-License-Identifier: Apache-2.0
{{- if .Values.monitoring.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "pyralog.labels" . | nindent 4 }}
    {{- with .Values.monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- include "pyralog.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      # The shipped alerts and the dashboard expect a job whose name starts with pyralog.
      relabelings:
        - {action: replace, targetLabel: job, replacement: "pyralog/{{ .Release.Namespace }}/{{ .Release.Name }}"}
      {{- if .Values.security.enabled }}
      scheme: https
      tlsConfig:
        # Prometheus connects to the pod's IP address. Every node's certificate also has this name.
        serverName: localhost
        ca: {secret: {name: {{ .Release.Name }}-1, key: ca.crt}}
      authorization:
        credentials: {name: {{ required "set monitoring.tokenSecret" .Values.monitoring.tokenSecret }}, key: token}
      {{- end }}
{{- end }}

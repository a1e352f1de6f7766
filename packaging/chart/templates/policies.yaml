# SPDX-License-Identifier: Apache-2.0
{{- if ge (int .Values.replicas) 3 }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "pyralog.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "pyralog.selector" . | nindent 6 }}
{{- end }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "pyralog.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "pyralog.selector" . | nindent 6 }}
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "pyralog.selector" . | nindent 14 }}
    {{- with .Values.networkPolicy.from }}
    - from: {{ toJson . }}
      ports: [{port: 9092}, {port: 9192}, {port: 9194}]
    {{- end }}
    {{- if .Values.outside.enabled }}
    - ports: [{port: 9094}]
    {{- end }}
{{- end }}

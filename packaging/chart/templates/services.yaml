# SPDX-License-Identifier: Apache-2.0
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "pyralog.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # A node is ready only after it has reached the others, so their names must resolve before that.
  publishNotReadyAddresses: true
  selector: {{- include "pyralog.selector" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092}
    - {name: native, port: 9192}
    - {name: peer, port: 9193}
    - {name: http, port: 9194}
{{- if .Values.outside.enabled }}
{{- range splitList " " (include "pyralog.ids" .) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $.Release.Name }}-{{ . }}-outside
  labels: {{- include "pyralog.labels" $ | nindent 4 }}
  annotations: {{ toJson $.Values.outside.annotations | replace "%n" . }}
spec:
  type: {{ $.Values.outside.serviceType }}
  {{- if ne $.Values.outside.serviceType "ClusterIP" }}
  # Keep the client's address, which ACLs and the limits on failed logins use.
  externalTrafficPolicy: Local
  {{- end }}
  # A node may lead partitions before it counts as ready.
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: {{ $.Release.Name }}-{{ . }}}
  ports: [{port: {{ $.Values.outside.port }}, targetPort: outside}]
{{- end }}
{{- end }}

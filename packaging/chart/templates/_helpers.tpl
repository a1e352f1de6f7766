{{/* SPDX-License-Identifier: Apache-2.0 */}}

{{- define "pyralog.selector" -}}
app.kubernetes.io/name: pyralog
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "pyralog.labels" -}}
{{ include "pyralog.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* The host name of a node, with %n in place of its id. */}}
{{- define "pyralog.host" -}}
{{ .Release.Name }}-%n.{{ .Release.Name }}.{{ .Release.Namespace }}.svc
{{- end }}

{{/* The node ids, separated by spaces. */}}
{{- define "pyralog.ids" -}}
{{ seq (int .Values.replicas) }}
{{- end }}

{{/* For each node, the text .pattern with the node's id in place of %n, joined by .separator. */}}
{{- define "pyralog.forEachNode" -}}
{{- $items := list }}
{{- range splitList " " (include "pyralog.ids" .root) }}
{{- $items = append $items (replace "%n" . $.pattern) }}
{{- end }}
{{- join .separator $items }}
{{- end }}

{{/* A list item with a --set option for each key in .section, which may have sections of its own. */}}
{{- define "pyralog.settings" -}}
{{- range $key, $value := .section }}
{{- if kindIs "map" $value }}
{{- include "pyralog.settings" (dict "prefix" (printf "%s%s." $.prefix $key) "section" $value) }}
{{- else }}
- {{ printf "--set=%s%s=%s" $.prefix $key (ternary (toString $value) (toJson $value) (kindIs "string" $value)) | quote }}
{{- end }}
{{- end }}
{{- end }}

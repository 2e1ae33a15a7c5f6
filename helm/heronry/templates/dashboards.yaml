{{- if .Values.monitoring.dashboards.enabled }}
{{- range $path, $_ := .Files.Glob "dashboards/*.json" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "heronry.fullname" $ }}-dashboard-{{ base $path | trimSuffix ".json" }}
  labels:
    {{- include "heronry.labels" $ | nindent 4 }}
    {{ quote $.Values.monitoring.dashboards.label }}: {{ $.Values.monitoring.dashboards.labelValue | quote }}
data:
  heronry-{{ base $path }}: |-
    {{- $.Files.Get $path | nindent 4 }}
{{- end }}
{{- end }}

{{/* The HTTP ports that are switched on, as JSON: name, port of the pods, port of the Service. */}}
{{- define "heronry.webPorts" -}}
{{- $ports := list }}
{{- if .Values.web.enabled }}{{ $ports = append $ports (dict "name" "web" "pod" 5281 "service" .Values.web.port) }}{{ end }}
{{- if .Values.upload.url }}{{ $ports = append $ports (dict "name" "upload" "pod" 5443 "service" .Values.upload.port) }}{{ end }}
{{- toJson $ports }}
{{- end }}

{{/* The broker's keys for them, as YAML: dict "root" $ "role" core|edge|single. Cores grant upload slots, so they need the URL. */}}
{{- define "heronry.webConfig" -}}
{{- $values := .root.Values }}
{{- $any := include "heronry.any" .root }}
{{- if and $values.web.enabled (ne .role "core") }}
edge:
  {{ $values.web.tls | ternary "https" "http" }}: ["{{ $any }}:5281"]
{{- end }}
{{- with $values.upload.url }}
upload:
  url: {{ quote . }}
  {{- if ne $.role "core" }}
  listen: ["{{ $any }}:5443"]
  tls: {{ $values.web.tls }}
  {{- with $values.upload.store }}
  store: {{ quote . }}
  {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The names in the certificate that clients see, as JSON: the domains, and the hosts of the HTTPS listeners. */}}
{{- define "heronry.certificateNames" -}}
{{- $names := include "heronry.domains" . | fromJsonArray }}
{{- if .Values.web.tls }}
{{- range list .Values.upload.url (dig "edge" "http_url" "" .Values.config) | compact }}
{{- $names = append $names (urlParse .).hostname }}
{{- end }}
{{- end }}
{{- uniq $names | toJson }}
{{- end }}

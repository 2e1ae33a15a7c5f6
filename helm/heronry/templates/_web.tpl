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

{{/* The names in the certificate that clients and other servers see, as JSON: the domains, their services, and the hosts of the HTTPS listeners. */}}
{{- define "heronry.certificateNames" -}}
{{- $domains := include "heronry.domains" . | fromJsonArray }}
{{- $names := $domains }}
{{- if and .Values.federation.enabled (dig "certifyServices" true .Values.federation) }}
{{- $config := .Values.config }}
{{- $things := dig "things" "enabled" true $config | ternary "things" "" }}
{{- $upload := and .Values.upload.url "upload" }}
{{- range $label := list (dig "pubsub" "service" "pubsub" $config) (dig "muc" "service" "conference" $config) $things $upload | compact }}
{{- range $domains }}{{ $names = append $names (printf "%s.%s" $label .) }}{{ end }}
{{- end }}
{{- end }}
{{- $names = concat $names (.Values.tls.furtherNames | default list) }}
{{- if .Values.web.tls }}
{{- range list .Values.upload.url (dig "edge" "http_url" "" .Values.config) | compact }}
{{- $names = append $names (urlParse .).hostname }}
{{- end }}
{{- end }}
{{- uniq $names | toJson }}
{{- end }}

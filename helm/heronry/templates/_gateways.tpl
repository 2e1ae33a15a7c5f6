{{/* The gateways' ports that are switched on, as JSON: dict "root" $ "of" mqtt|others|all. CoAP has each for TCP and for UDP. */}}
{{- define "heronry.gatewayPorts" -}}
{{- $podPorts := dict
  "mqtt" 1883 "mqttTls" 8883 "mqttWebsocket" 8083 "mqttWebsocketTls" 8084
  "http" 8080 "httpTls" 8443 "coap" 5683 "coapTls" 5684 "omi" 8081 "omiTls" 8444
  "onem2m" 8082 "onem2mTls" 8445 "amqp" 5672 "amqpTls" 5671
}}
{{- $ports := list }}
{{- range $value, $port := .root.Values.gateways.ports }}
{{- $words := regexReplaceAll "([A-Z])" $value " ${1}" | lower | splitList " " }}
{{- $section := first $words }}
{{- if and $port (has $.of (list "all" (eq $section "mqtt" | ternary "mqtt" "others"))) }}
{{- $entry := dict "name" (join "-" $words) "section" $section "key" (prepend (rest $words) "listen" | join "_") "pod" (get $podPorts $value) "service" $port "protocol" "TCP" }}
{{- $ports = append $ports $entry }}
{{- if eq $section "coap" }}
{{- $ports = append $ports (merge (dict "name" (print $entry.name "-udp") "protocol" "UDP") $entry) }}
{{- end }}
{{- end }}
{{- end }}
{{- toJson $ports }}
{{- end }}

{{/* Not empty if gateways other than MQTT have a port or pods. */}}
{{- define "heronry.hasGateways" -}}
{{ if or .Values.gateways.pods.count (include "heronry.gatewayPorts" (dict "root" . "of" "others") | fromJsonArray) }}true{{ end }}
{{- end }}

{{/* The section `gateway` of the configuration, as JSON: dict "root" $ "role" edge|single|gateway. */}}
{{- define "heronry.gatewayConfig" -}}
{{- $any := include "heronry.any" .root }}
{{- $config := dict }}
{{- $of := "all" }}
{{- if eq .role "gateway" }}
{{- $of = "others" }}
{{- $_ := set $config "broker" (list (printf "%s-gateway-edges:5224" (include "heronry.fullname" .root))) }}
{{- else if .root.Values.gateways.pods.count }}
{{- $of = "mqtt" }}
{{- $_ := set $config "accept" (list (print $any ":5224")) }}
{{- end }}
{{- range include "heronry.gatewayPorts" (dict "root" .root "of" $of) | fromJsonArray }}
{{- $_ := merge $config (dict .section (dict .key (list (printf "%s:%d" $any (int .pod))))) }}
{{- end }}
{{- toJson $config }}
{{- end }}

{{- define "heronry.gatewaySecretVariable" -}}
- name: HERONRY_GATEWAY__SECRET
  valueFrom: {secretKeyRef: {name: {{ .Values.gateways.existingSecret | default (print (include "heronry.fullname" .) "-gateway") | quote }}, key: secret}}
{{- end }}

{{/* Gateway pods have no Admin service, so the brokers' selector must not match them. */}}
{{- define "heronry.gatewaySelector" -}}
app.kubernetes.io/name: heronry-gateway
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end }}

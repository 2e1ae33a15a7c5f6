{{- $name := include "heronry.fullname" . }}
{{- if and (include "heronry.hasGateways" .) (not .Values.gateways.existingSecret) }}
{{- $old := include "heronry.existing" (list . "v1" "Secret" (printf "%s-gateway" $name)) | fromJson }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-gateway
  labels: {{- include "heronry.labels" . | nindent 4 }}
  annotations:
    # Tokens and webhooks on the cores' volumes are void without it.
    helm.sh/resource-policy: keep
data:
  secret: {{ dig "data" "secret" "" $old | default (randAlphaNum 43 | b64enc) }}
{{- end }}
{{- with include "heronry.gatewayPorts" (dict "root" . "of" "others") | fromJsonArray }}
{{- $service := $.Values.gateways.service }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-gateways
  labels: {{- include "heronry.labels" $ | nindent 4 }}
  {{- with $service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- include "heronry.exposure" (dict "root" $ "name" (print $name "-gateways") "values" $service "ports" .) | nindent 2 }}
  selector:
    {{- if $.Values.gateways.pods.count }}
    {{- include "heronry.gatewaySelector" $ | nindent 4 }}
    {{- else }}
    {{- include "heronry.selector" $ | nindent 4 }}
    app.kubernetes.io/component: {{ $.Values.single | ternary "single" "edge" }}
    {{- end }}
  ports:
    {{- range . }}
    - {name: {{ .name }}, port: {{ .service }}, targetPort: {{ .pod }}, protocol: {{ .protocol }}}
    {{- end }}
{{- end }}

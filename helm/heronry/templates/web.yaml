{{- if and .Values.upload.url (not .Values.single) (not .Values.upload.store) }}
{{- fail "upload.store is empty, and edges have no volume for files: name a bucket, or take single=true" }}
{{- end }}
{{- with include "heronry.webPorts" . | fromJsonArray }}
{{- $service := $.Values.web.service }}
# WebSocket, BOSH, host-meta and files.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "heronry.fullname" $ }}-web
  labels: {{- include "heronry.labels" $ | nindent 4 }}
  {{- with $service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- include "heronry.exposure" (dict "root" $ "name" (print (include "heronry.fullname" $) "-web") "values" $service "ports" .) | nindent 2 }}
  selector:
    {{- include "heronry.selector" $ | nindent 4 }}
    app.kubernetes.io/component: {{ $.Values.single | ternary "single" "edge" }}
  ports:
    {{- range . }}
    - {name: {{ .name }}, port: {{ .service }}, targetPort: {{ .name }}}
    {{- end }}
{{- end }}

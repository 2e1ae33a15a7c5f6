{{- $name := include "heronry.fullname" . }}
{{- $ports := list (dict "name" "c2s" "service" .Values.service.c2s "pod" "c2s") (dict "name" "c2s-tls" "service" .Values.service.c2sTls "pod" "c2s-tls") }}
{{- $ports = concat $ports (include "heronry.gatewayPorts" (dict "root" . "of" "mqtt") | fromJsonArray) }}
{{- if .Values.federation.enabled }}
{{- $ports = append $ports (dict "name" "s2s" "service" .Values.federation.s2s "pod" "s2s") }}
{{- $ports = append $ports (dict "name" "s2s-tls" "service" .Values.federation.s2sTls "pod" "s2s-tls") }}
{{- end }}
# Where devices connect: only pods at which they can log in.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "heronry.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- include "heronry.exposure" (dict "root" . "name" $name "values" .Values.service "ports" $ports) | nindent 2 }}
  selector:
    {{- include "heronry.selector" . | nindent 4 }}
    app.kubernetes.io/component: {{ .Values.single | ternary "single" "edge" }}
  ports:
    {{- range $ports }}
    - {name: {{ .name }}, port: {{ .service }}, targetPort: {{ .pod }}}
    {{- end }}
---
# Names of cores. They have to find each other before any of them is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-peers
  labels: {{- include "heronry.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "heronry.selector" . | nindent 4 }}
    app.kubernetes.io/component: {{ .Values.single | ternary "single" "core" }}
  ports:
    - {name: peer, port: 5269}
---
# Health, metrics and the Admin service, of any pod.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-admin
  labels:
    {{- include "heronry.labels" . | nindent 4 }}
    app.kubernetes.io/component: admin
spec:
  selector: {{- include "heronry.selector" . | nindent 4 }}
  ports:
    - {name: admin, port: 5280, targetPort: admin}

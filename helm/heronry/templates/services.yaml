{{- $name := include "heronry.fullname" . }}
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
  type: {{ .Values.service.type }}
  {{- if ne .Values.service.type "ClusterIP" }}
  externalTrafficPolicy: {{ .Values.service.externalTrafficPolicy }}
  {{- end }}
  {{- with .Values.service.loadBalancerClass }}
  loadBalancerClass: {{ . }}
  {{- end }}
  selector:
    {{- include "heronry.selector" . | nindent 4 }}
    app.kubernetes.io/component: {{ .Values.single | ternary "single" "edge" }}
  ports:
    - {name: c2s, port: {{ .Values.service.c2s }}, targetPort: c2s}
    - {name: c2s-tls, port: {{ .Values.service.c2sTls }}, targetPort: c2s-tls}
    {{- range include "heronry.gatewayPorts" (dict "root" . "of" "mqtt") | fromJsonArray }}
    - {name: {{ .name }}, port: {{ .service }}, targetPort: {{ .pod }}}
    {{- end }}
    {{- if .Values.federation.enabled }}
    - {name: s2s, port: {{ .Values.federation.s2s }}, targetPort: s2s}
    - {name: s2s-tls, port: {{ .Values.federation.s2sTls }}, targetPort: s2s-tls}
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

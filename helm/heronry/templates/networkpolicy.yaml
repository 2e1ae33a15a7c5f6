{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "heronry.fullname" . }}
  labels: {{- include "heronry.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "heronry.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # Cluster nodes among themselves, and commands in other pods of this release.
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/instance: {{ quote .Release.Name }}
      ports:
        {{- if .Values.gateways.pods.count }}
        - {port: 5224}
        {{- end }}
        - {port: 5269}
        - {port: 5280}
    {{- with .Values.networkPolicy.adminFrom }}
    - from: {{- toYaml . | nindent 8 }}
      ports:
        - {port: 5280}
    {{- end }}
    {{- if .Values.federation.enabled }}
    # Other servers.
    - ports:
        - {port: 5369}
        - {port: 5370}
    {{- end }}
    # Devices. Cores have no such listener.
    - ports:
        {{- range include "heronry.webPorts" . | fromJsonArray }}
        - {port: {{ .pod }}}
        {{- end }}
        {{- range include "heronry.gatewayPorts" (dict "root" . "of" "all") | fromJsonArray }}
        - {port: {{ .pod }}, protocol: {{ .protocol }}}
        {{- end }}
        - {port: 5222}
        - {port: 5223}
{{- end }}

{{- if .Values.components.existingSecret }}
{{- $role := .Values.single | ternary "single" "edge" }}
# Components (XEP-0114). Their streams are not encrypted, so the Service stays inside the cluster.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "heronry.fullname" . }}-components
  labels: {{- include "heronry.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "heronry.selector" . | nindent 4 }}
    app.kubernetes.io/component: {{ $role }}
  ports:
    - {name: component, port: 5347}
{{- if and .Values.networkPolicy.enabled .Values.components.from }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "heronry.fullname" . }}-components
  labels: {{- include "heronry.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "heronry.selector" . | nindent 6 }}
      app.kubernetes.io/component: {{ $role }}
  policyTypes: [Ingress]
  ingress:
    - from: {{- toYaml .Values.components.from | nindent 8 }}
      ports:
        - {port: 5347}
{{- end }}
{{- end }}

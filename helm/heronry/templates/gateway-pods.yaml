{{- if .Values.gateways.pods.count }}
{{- $name := include "heronry.fullname" . }}
{{- $ports := include "heronry.gatewayPorts" (dict "root" . "of" "others") | fromJsonArray }}
{{- if not $ports }}
{{- fail "gateways.pods.count is set, and those pods would serve nothing: set one of gateways.ports other than MQTT's" }}
{{- end }}
{{- $config := include "heronry.config" (dict "root" . "role" "gateway") }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-gateway
  labels: {{- include "heronry.labels" . | nindent 4 }}
data:
  heronry.toml: |
    {{- $config | nindent 4 }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-gateway
  labels:
    {{- include "heronry.labels" . | nindent 4 }}
    app.kubernetes.io/component: gateway
spec:
  replicas: {{ .Values.gateways.pods.count }}
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxSurge: 25%, maxUnavailable: 0}
  selector:
    matchLabels: {{- include "heronry.gatewaySelector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "heronry.gatewaySelector" . | nindent 8 }}
      annotations:
        checksum/config: {{ sha256sum $config }}
    spec:
      {{- include "heronry.podSecurity" . | nindent 6 }}
      {{- include "heronry.placement" (dict "selector" (include "heronry.gatewaySelector" .) "spread" "preferred" "values" .Values.gateways.pods) | nindent 6 }}
      containers:
        - name: heronry
          {{- include "heronry.container" . | nindent 10 }}
          args: [gateway]
          env:
            - name: HERONRY_CONFIG
              value: /etc/heronry/heronry.toml
            {{- include "heronry.gatewaySecretVariable" . | nindent 12 }}
          ports:
            - {name: admin, containerPort: 5280}
            {{- range $ports }}
            - {name: {{ .name }}, containerPort: {{ .pod }}, protocol: {{ .protocol }}}
            {{- end }}
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /healthz, port: admin}
            timeoutSeconds: 5
            failureThreshold: 6
          {{- if semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version }}
          # Load balancers send new clients for some seconds after a pod has left its Service.
          lifecycle:
            preStop:
              sleep: {seconds: 15}
          {{- end }}
          resources: {{- toYaml .Values.gateways.pods.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/heronry}
            - {name: config, mountPath: /etc/heronry/heronry.toml, subPath: heronry.toml, readOnly: true}
            - {name: tls, mountPath: /etc/heronry/tls, readOnly: true}
            {{- if .Values.files.existingSecret }}
            - {name: files, mountPath: /etc/heronry/files, readOnly: true}
            {{- end }}
      volumes:
        - name: data
          emptyDir: {}
        - name: config
          configMap: {name: {{ $name }}-gateway}
        - name: tls
          secret: {secretName: {{ include "heronry.tlsSecret" . | quote }}, defaultMode: 0440}
        {{- with .Values.files.existingSecret }}
        - name: files
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
        {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}-gateway
  labels: {{- include "heronry.labels" . | nindent 4 }}
spec:
  maxUnavailable: 25%
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "heronry.gatewaySelector" . | nindent 6 }}
---
# Where gateway pods reach the edges.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-gateway-edges
  labels: {{- include "heronry.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "heronry.selector" . | nindent 4 }}
    app.kubernetes.io/component: {{ .Values.single | ternary "single" "edge" }}
  ports:
    - {name: gateway, port: 5224}
---
# Their metrics, with the labels that the ServiceMonitor selects.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-gateway-metrics
  labels:
    {{- include "heronry.labels" . | nindent 4 }}
    app.kubernetes.io/component: admin
spec:
  selector: {{- include "heronry.gatewaySelector" . | nindent 4 }}
  ports:
    - {name: admin, port: 5280, targetPort: admin}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}-gateway
  labels: {{- include "heronry.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "heronry.gatewaySelector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    {{- with .Values.networkPolicy.adminFrom }}
    - from: {{- toYaml . | nindent 8 }}
      ports:
        - {port: 5280}
    {{- end }}
    - ports:
        {{- range $ports }}
        - {port: {{ .pod }}, protocol: {{ .protocol }}}
        {{- end }}
{{- end }}
{{- end }}

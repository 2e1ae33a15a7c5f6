{{- if dig "pods" "count" 0 (.Values.sinks | default dict) }}
{{- $name := printf "%s-sink" (include "heronry.fullname" .) }}
{{- $role := dict "root" . "role" "sink" }}
{{- $config := include "heronry.config" $role }}
{{- /* These pods have no Admin service, so the brokers' selector must not match them. */}}
{{- $selector := printf "app.kubernetes.io/name: heronry-sink\napp.kubernetes.io/instance: %s" (quote .Release.Name) }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "heronry.labels" . | nindent 4 }}
data:
  heronry.toml: |
    {{- $config | nindent 4 }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels:
    {{- include "heronry.labels" . | nindent 4 }}
    app.kubernetes.io/component: sink
spec:
  replicas: {{ .Values.sinks.pods.count }}
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxSurge: 25%, maxUnavailable: 0}
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- $selector | nindent 8 }}
      annotations:
        checksum/config: {{ sha256sum $config }}
    spec:
      {{- include "heronry.podSecurity" . | nindent 6 }}
      {{- include "heronry.placement" (dict "selector" $selector "spread" "preferred" "values" .Values.sinks.pods) | nindent 6 }}
      containers:
        - name: heronry
          {{- include "heronry.container" . | nindent 10 }}
          args: [sink, run]
          env:
            - name: HERONRY_CONFIG
              value: /etc/heronry/heronry.toml
            - name: HERONRY_SINKS__BROKER
              value: {{ include "heronry.serviceAddress" (dict "root" . "suffix" "-admin" "port" 5280) }}
            {{- include "heronry.tokenVariable" . | nindent 12 }}
          {{- with .Values.sinks.pods.existingSecret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          ports:
            - {name: admin, containerPort: 5280}
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /healthz, port: admin}
            timeoutSeconds: 5
            failureThreshold: 6
          resources: {{- toYaml .Values.sinks.pods.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/heronry}
            - {name: config, mountPath: /etc/heronry/heronry.toml, subPath: heronry.toml, readOnly: true}
            {{- if include "heronry.showsCertificate" $role }}
            - {name: tls, mountPath: /etc/heronry/tls, readOnly: true}
            {{- end }}
            {{- if .Values.files.existingSecret }}
            - {name: files, mountPath: /etc/heronry/files, readOnly: true}
            {{- end }}
      volumes:
        - name: data
          emptyDir: {}
        - name: config
          configMap: {name: {{ $name }}}
        {{- if include "heronry.showsCertificate" $role }}
        - name: tls
          secret: {secretName: {{ include "heronry.tlsSecret" . | quote }}, defaultMode: 0440}
        {{- end }}
        {{- with .Values.files.existingSecret }}
        - name: files
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
        {{- end }}
---
# Their metrics, with the labels that the ServiceMonitor selects.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-metrics
  labels:
    {{- include "heronry.labels" . | nindent 4 }}
    app.kubernetes.io/component: admin
spec:
  selector: {{- $selector | nindent 4 }}
  ports:
    - {name: admin, port: 5280, targetPort: admin}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "heronry.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- $selector | nindent 6 }}
  policyTypes: [Ingress]
  {{- with .Values.networkPolicy.adminFrom }}
  ingress:
    - from: {{- toYaml . | nindent 8 }}
      ports:
        - {port: 5280}
  {{- end }}
{{- end }}
{{- end }}

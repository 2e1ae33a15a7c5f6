{{- if not .Values.single }}
{{- $name := include "heronry.fullname" . }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-edge
  labels:
    {{- include "heronry.labels" . | nindent 4 }}
    app.kubernetes.io/component: edge
spec:
  {{- if not .Values.edges.autoscaling.enabled }}
  replicas: {{ .Values.edges.count }}
  {{- else }}
  {{- /* Without the field an upgrade leaves one edge, unless Helm applies on the server and the autoscaler has taken the field over. */}}
  {{- $old := include "heronry.existing" (list . "apps/v1" "Deployment" (print $name "-edge")) | fromJson }}
  {{- $managers := dig "metadata" "managedFields" list $old | toJson }}
  {{- if and $old (not (and (contains `"operation":"Apply"` $managers) (contains `"subresource":"scale"` $managers))) }}
  replicas: {{ $old.spec.replicas }}
  {{- end }}
  {{- end }}
  # A device that has to move should not be moved again by the next pod.
  minReadySeconds: 15
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxSurge: 25%, maxUnavailable: 0}
  selector:
    matchLabels:
      {{- include "heronry.selector" . | nindent 6 }}
      app.kubernetes.io/component: edge
  template:
    {{- include "heronry.pod" (dict "root" . "role" "edge" "values" .Values.edges "grace" (include "heronry.edgeGrace" .)) | nindent 4 }}
{{- with .Values.edges.autoscaling }}
{{- if .enabled }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ $name }}-edge
  labels: {{- include "heronry.labels" $ | nindent 4 }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: {{ $name }}-edge}
  minReplicas: {{ .min }}
  maxReplicas: {{ .max }}
  metrics:
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: {{ .cpu }}}
    {{- if .connections }}
    - type: Pods
      pods:
        metric: {name: heronry_edge_connections}
        target: {type: AverageValue, averageValue: {{ .connections | quote }}}
    {{- end }}
  behavior:
    scaleUp:
      stabilizationWindowSeconds: 0
      policies:
        - {type: Percent, value: 100, periodSeconds: 60}
    # Each edge that goes makes its devices connect again.
    scaleDown:
      stabilizationWindowSeconds: {{ .scaleDownAfterSeconds }}
      policies:
        - {type: Pods, value: 1, periodSeconds: {{ .scaleDownEverySeconds }}}
{{- end }}
{{- end }}
{{- end }}

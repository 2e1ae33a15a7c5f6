{{- $name := include "heronry.fullname" . }}
{{- $role := .Values.single | ternary "single" "core" }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}-{{ $role }}
  labels:
    {{- include "heronry.labels" . | nindent 4 }}
    app.kubernetes.io/component: {{ $role }}
spec:
  replicas: {{ .Values.single | ternary 1 .Values.cores.count }}
  serviceName: {{ $name }}-peers
  # All at once: the first is ready when there is a cluster, and that takes three.
  podManagementPolicy: Parallel
  # One that was restarted gets what it missed before the next one goes.
  minReadySeconds: 15
  selector:
    matchLabels:
      {{- include "heronry.selector" . | nindent 6 }}
      app.kubernetes.io/component: {{ $role }}
  template:
    {{- include "heronry.pod" (dict "root" . "role" $role "values" .Values.cores "grace" (include "heronry.coreGrace" .)) | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.cores.volume.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ quote .Values.cores.volume.size }}

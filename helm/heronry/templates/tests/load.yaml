{{- /* A hook of `helm test`, so that no upgrade starts a load. With --reuse-values of an older release there is no `loadTest`. */}}
{{- $load := .Values.loadTest | default dict }}
{{- if or $load.scenario $load.file }}
{{- $name := printf "%s-load" (include "heronry.fullname" .) }}
{{- $parts := $load.parts | default 1 | int }}
{{- $ports := merge (pick .Values.service "c2s" "c2sTls") (pick .Values.gateways.ports "mqtt" "mqttTls") }}
{{- if and $load.scenario $load.file }}
{{- fail "loadTest.scenario and loadTest.file are both set: leave one out" }}
{{- end }}
{{- if $load.file }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "heronry.labels" . | nindent 4 }}
data:
  scenario.toml: {{ toJson $load.file }}
---
{{- end }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  labels: {{- include "heronry.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
    # The last one stays, because its logs are the result.
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  completionMode: Indexed
  completions: {{ $parts }}
  parallelism: {{ $parts }}
  # A part that is started again would measure alone.
  backoffLimit: 0
  template:
    metadata:
      labels: {{- include "heronry.helperLabels" . | nindent 8 }}
    spec:
      {{- include "heronry.podSecurity" . | nindent 6 }}
      {{- include "heronry.hosts" $load | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: load
          {{- include "heronry.container" . | nindent 10 }}
          command: [heronry-loadtest]
          args:
            - run
            - {{ $load.scenario | default "/etc/heronry/scenario.toml" | quote }}
            - --part=$(JOB_COMPLETION_INDEX)/{{ $parts }}
            - --progress=none
            - --json=-
            {{- range $server, $port := $load.servers | default (dict "" "mqtt") }}
            {{- if not (get $ports $port) }}
            {{- fail (printf "the load test connects to the port %s, which is off: set gateways.ports.%s, or name another in loadTest.servers" $port $port) }}
            {{- end }}
            {{- $address := include "heronry.serviceAddress" (dict "root" $ "suffix" "" "port" (get $ports $port)) | trimAll "\"" }}
            - {{ printf "--server=%s%s" (empty $server | ternary "" (print $server "=")) $address | quote }}
            {{- end }}
            {{- range $load.args }}
            - {{ quote . }}
            {{- end }}
          {{- with $load.existingSecret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          resources: {{- $load.resources | default (dict "limits" (dict "memory" "2Gi")) | toYaml | nindent 12 }}
      {{- if $load.file }}
          volumeMounts:
            - {name: file, mountPath: /etc/heronry/scenario.toml, subPath: scenario.toml, readOnly: true}
      volumes:
        - name: file
          configMap: {name: {{ $name }}}
      {{- end }}
{{- end }}

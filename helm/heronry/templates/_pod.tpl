{{/* What a pod of the broker has: dict "root" $ "role" core|edge|single "values" .Values.cores|edges "grace" SECONDS. */}}
{{- define "heronry.pod" -}}
{{- $name := include "heronry.fullname" .root }}
{{- /* Only cores reach the store of backups. */}}
{{- $backup := .root.Values.backup | default dict }}
{{- if eq .role "edge" }}{{ $backup = pick $backup "to" }}{{ end -}}
metadata:
  labels:
    {{- include "heronry.selector" .root | nindent 4 }}
    app.kubernetes.io/component: {{ .role }}
  annotations:
    # A changed configuration is read by new pods. Secrets are read again by running ones.
    checksum/config: {{ include "heronry.config" (dict "root" .root "role" .role) | sha256sum }}
    {{- with .values.annotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- include "heronry.podSecurity" .root | nindent 2 }}
  terminationGracePeriodSeconds: {{ .grace }}
  {{- $selector := printf "%s\napp.kubernetes.io/component: %s" (include "heronry.selector" .root) .role }}
  {{- $spread := eq .role "core" | ternary (.values.spread | default "even") "preferred" }}
  {{- include "heronry.placement" (dict "selector" $selector "spread" $spread "values" .values) | nindent 2 }}
  {{- with .values.priorityClassName }}
  priorityClassName: {{ quote . }}
  {{- end }}
  {{- with .values.serviceAccountName }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  containers:
    - name: heronry
      {{- include "heronry.container" .root | nindent 6 }}
      args: [run]
      env:
        - name: HERONRY_CONFIG
          value: /etc/heronry/heronry.toml
        {{- with .root.Values.components.existingSecret }}
        - name: HERONRY_COMPONENT__LISTEN
          value: "{{ include "heronry.any" $.root }}:5347"
        - name: HERONRY_COMPONENT__SECRETS
          valueFrom: {secretKeyRef: {name: {{ quote . }}, key: secrets}}
        {{- end }}
        {{- /* Not in the file: pods of the former version that restart during an upgrade read that, and would refuse the key. */}}
        {{- $willGrace := dig "willGrace" "60s" .root.Values.gateways }}
        {{- if and $willGrace (not (dig "gateway" "mqtt" "will_grace" "" .root.Values.config)) }}
        - name: HERONRY_GATEWAY__MQTT__WILL_GRACE
          value: {{ quote $willGrace }}
        {{- end }}
        {{- range $key, $value := dict "TO" $backup.to "KEEP" $backup.keep "KEY_FILE" (and $backup.keySecret "/etc/heronry/backup/key") }}
        {{- if $value }}
        - {name: HERONRY_BACKUP__{{ $key }}, value: {{ quote $value }}}
        {{- end }}
        {{- end }}
        {{- if and (dig "pods" "count" 0 (.root.Values.sinks | default dict)) (ne .role "edge") }}
        - {name: HERONRY_SINKS__RUN, value: "false"}
        {{- end }}
        {{- include "heronry.tokenVariable" .root | nindent 8 }}
        {{- if and (include "heronry.hasGateways" .root) (ne .role "core") }}
        {{- include "heronry.gatewaySecretVariable" .root | nindent 8 }}
        {{- end }}
        # Edges and cores on one worker fail together.
        - name: HERONRY_PEER__MACHINE
          valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
        {{- if ne .role "single" }}
        {{- $field := eq .role "core" | ternary "metadata.name" "status.podIP" }}
        - name: POD
          valueFrom: {fieldRef: {fieldPath: {{ $field }}}}
        - name: HERONRY_PEER__ADVERTISE
          {{- if eq .role "core" }}
          value: $(POD).{{ $name }}-peers:5269
          {{- else }}
          value: {{ .root.Values.ipv6 | ternary "[$(POD)]:5269" "$(POD):5269" | quote }}
          {{- end }}
        # Kubernetes 1.35 and newer tell pods their zone. Elsewhere it is empty, and replicas are spread over hosts only.
        - name: HERONRY_PEER__ZONE
          valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
        {{- end }}
      {{- $secrets := compact (list (ne .role "core" | ternary .root.Values.upload.existingSecret "") $backup.existingSecret .values.envSecret) }}
      {{- with $secrets }}
      envFrom:
        {{- range . }}
        - secretRef: {name: {{ quote . }}}
        {{- end }}
      {{- end }}
      ports:
        - {name: admin, containerPort: 5280}
        {{- if and .root.Values.federation.enabled (ne .role "core") }}
        - {name: s2s, containerPort: 5369}
        - {name: s2s-tls, containerPort: 5370}
        {{- end }}
        {{- if ne .role "core" }}
        {{- range include "heronry.webPorts" .root | fromJsonArray }}
        - {name: {{ .name }}, containerPort: {{ .pod }}}
        {{- end }}
        - {name: c2s, containerPort: 5222}
        - {name: c2s-tls, containerPort: 5223}
        {{- end }}
        {{- if ne .role "single" }}
        - {name: peer, containerPort: 5269}
        {{- end }}
      # A large store takes a while to open; until then nothing answers.
      startupProbe:
        httpGet: {path: /healthz, port: admin}
        periodSeconds: 2
        timeoutSeconds: 2
        failureThreshold: 300
      # Whether clients are served. A pod that waits for others must not be restarted for it.
      readinessProbe:
        httpGet: {path: /readyz, port: admin}
        periodSeconds: 5
        timeoutSeconds: 5
      # Whether another process in its place would do better.
      livenessProbe:
        httpGet: {path: /healthz, port: admin}
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      {{- if ne .role "single" }}
      lifecycle:
        preStop:
          exec:
            # A core waits until its shards can spare it, and stays a member. An edge hands its devices over, and leaves.
            command: [heronry, hook, pre-stop, --timeout={{ eq .role "core" | ternary .root.Values.cores.waitForOthersSeconds 10 }}s]
      {{- end }}
      resources: {{- toYaml .values.resources | nindent 8 }}
      volumeMounts:
        - {name: data, mountPath: /var/lib/heronry}
        - {name: config, mountPath: /etc/heronry/heronry.toml, subPath: heronry.toml, readOnly: true}
        {{- if include "heronry.showsCertificate" . }}
        - {name: tls, mountPath: /etc/heronry/tls, readOnly: true}
        {{- end }}
        {{- if ne .role "single" }}
        - {name: peer, mountPath: /etc/heronry/peer, readOnly: true}
        {{- end }}
        {{- if .root.Values.files.existingSecret }}
        - {name: files, mountPath: /etc/heronry/files, readOnly: true}
        {{- end }}
        {{- if $backup.keySecret }}
        - {name: backup, mountPath: /etc/heronry/backup, readOnly: true}
        {{- end }}
  volumes:
    - name: config
      configMap: {name: {{ $name }}-{{ .role }}}
    {{- if include "heronry.showsCertificate" . }}
    - name: tls
      secret: {secretName: {{ include "heronry.tlsSecret" .root | quote }}, defaultMode: 0440}
    {{- end }}
    {{- if ne .role "single" }}
    - name: peer
      secret: {secretName: {{ include "heronry.peerSecret" .root | quote }}, defaultMode: 0440}
    {{- end }}
    {{- with .root.Values.files.existingSecret }}
    - name: files
      secret: {secretName: {{ quote . }}, defaultMode: 0440}
    {{- end }}
    {{- with $backup.keySecret }}
    - name: backup
      secret: {secretName: {{ quote . }}, defaultMode: 0440}
    {{- end }}
    {{- if eq .role "edge" }}
    - name: data
      emptyDir: {}
    {{- end }}
{{- end }}

{{/* For every pod, those of hooks included. */}}
{{- define "heronry.podSecurity" -}}
automountServiceAccountToken: false
securityContext:
  runAsNonRoot: true
  runAsUser: 5222
  runAsGroup: 5222
  fsGroup: 5222
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- with .Values.image.pullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- define "heronry.container" -}}
image: {{ include "heronry.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{- define "heronry.tokenVariable" -}}
- name: HERONRY_ADMIN_TOKEN
  valueFrom: {secretKeyRef: {name: {{ include "heronry.adminSecret" . | quote }}, key: token}}
{{- end }}

{{/* Labels of pods that are no broker: the NetworkPolicy knows them, and no Service does. */}}
{{- define "heronry.helperLabels" -}}
app.kubernetes.io/instance: {{ quote .Release.Name }}
app.kubernetes.io/component: helper
{{- end }}

{{/* The address of a Service, which Kubernetes tells every pod: dict "root" $ "suffix" ""|"-admin" "port" PORT. */}}
{{- define "heronry.serviceAddress" -}}
{{- $host := printf "$(%s_SERVICE_HOST)" (print (include "heronry.fullname" .root) .suffix | upper | replace "-" "_") -}}
{{ printf (.root.Values.ipv6 | ternary "[%s]:%d" "%s:%d") $host (int .port) | quote }}
{{- end }}

{{/* How a pod that is no broker asks one. */}}
{{- define "heronry.askVariables" -}}
- name: HERONRY_ADMIN__LISTEN
  value: {{ include "heronry.serviceAddress" (dict "root" . "suffix" "-admin" "port" 5280) }}
# Optional: Argo CD runs the hook of upgrades before the first installation, too.
- name: HERONRY_ADMIN_TOKEN
  valueFrom: {secretKeyRef: {name: {{ include "heronry.adminSecret" . | quote }}, key: token, optional: true}}
{{- if include "heronry.adminTls" . }}
- {name: HERONRY_ADMIN__TLS, value: "true"}
- {name: HERONRY_ADMIN__CA, value: /etc/heronry/trust/tls.crt}
{{- end }}
{{- end }}

{{/* Not empty when the admin port has TLS. */}}
{{- define "heronry.adminTls" -}}
{{- if dig "admin" "tls" false .Values.config }}true{{ end }}
{{- end }}

{{/* Not empty when a role needs the certificate: dict "root" $ "role" ROLE. A core or sink does only for its admin port. */}}
{{- define "heronry.showsCertificate" -}}
{{- if or (not (has .role (list "core" "sink"))) (include "heronry.adminTls" .root) }}true{{ end }}
{{- end }}

{{/* The certificate, without its key, by which a pod that asks knows an admin port with TLS. */}}
{{- define "heronry.trustMount" -}}
- {name: trust, mountPath: /etc/heronry/trust, readOnly: true}
{{- end }}
{{- define "heronry.trustVolume" -}}
- name: trust
  secret: {secretName: {{ include "heronry.tlsSecret" . | quote }}, items: [{key: tls.crt, path: tls.crt}], defaultMode: 0440, optional: true}
{{- end }}

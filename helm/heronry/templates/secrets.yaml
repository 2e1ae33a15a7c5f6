{{- /* What is made here is found again in the cluster, so that an upgrade changes nothing. */}}
{{- $name := include "heronry.fullname" . }}
{{- if not .Values.admin.existingSecret }}
{{- $old := include "heronry.existing" (list . "v1" "Secret" (printf "%s-admin" $name)) | fromJson }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-admin
  labels: {{- include "heronry.labels" . | nindent 4 }}
data:
  token: {{ dig "data" "token" "" $old | default (randAlphaNum 43 | b64enc) }}
{{- end }}
{{- if not (or .Values.tls.existingSecret .Values.tls.issuer.name) }}
{{- $domains := include "heronry.certificateNames" . }}
{{- $old := include "heronry.existing" (list . "v1" "Secret" (printf "%s-tls" $name)) | fromJson }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ $name }}-tls
  labels: {{- include "heronry.labels" . | nindent 4 }}
  annotations:
    heronry/domains: {{ $domains | quote }}
data:
  {{- if eq (dig "metadata" "annotations" "heronry/domains" "" $old) $domains }}
  {{- toYaml $old.data | nindent 2 }}
  {{- else }}
  {{- $names := fromJsonArray $domains }}
  {{- $made := genSelfSignedCertWithKey (first $names) nil $names 3650 (genPrivateKey "ecdsa") }}
  tls.crt: {{ $made.Cert | b64enc }}
  tls.key: {{ $made.Key | b64enc }}
  {{- end }}
{{- end }}
{{- if not (or .Values.single .Values.peer.existingSecret .Values.peer.certManager) }}
{{- $cluster := include "heronry.clusterName" . }}
{{- $old := include "heronry.existing" (list . "v1" "Secret" (printf "%s-peer" $name)) | fromJson }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  name: {{ $name }}-peer
  labels: {{- include "heronry.labels" . | nindent 4 }}
data:
  {{- if $old }}
  {{- toYaml $old.data | nindent 2 }}
  {{- else }}
  {{- $authority := genCAWithKey (printf "%s nodes" $cluster) 3650 (genPrivateKey "ecdsa") }}
  {{- $made := genSignedCertWithKey $cluster nil (list $cluster) 3650 $authority (genPrivateKey "ecdsa") }}
  ca.crt: {{ $authority.Cert | b64enc }}
  tls.crt: {{ $made.Cert | b64enc }}
  tls.key: {{ $made.Key | b64enc }}
  {{- end }}
{{- end }}

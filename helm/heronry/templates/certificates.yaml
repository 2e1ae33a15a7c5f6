{{- $name := include "heronry.fullname" . }}
{{- if and .Values.tls.issuer.name (not .Values.tls.existingSecret) }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-tls
  labels: {{- include "heronry.labels" . | nindent 4 }}
spec:
  secretName: {{ include "heronry.tlsSecret" . }}
  dnsNames: {{- include "heronry.certificateNames" . | fromJsonArray | toYaml | nindent 4 }}
  issuerRef: {name: {{ quote .Values.tls.issuer.name }}, kind: {{ .Values.tls.issuer.kind }}}
  privateKey: {rotationPolicy: Always}
{{- end }}
{{- if and .Values.peer.certManager (not .Values.peer.existingSecret) (not .Values.single) }}
{{- /* An authority for this release alone: whoever has a certificate of it may be a node. */}}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-self-signed
  labels: {{- include "heronry.labels" . | nindent 4 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-authority
  labels: {{- include "heronry.labels" . | nindent 4 }}
spec:
  isCA: true
  commonName: {{ include "heronry.clusterName" . }} nodes
  secretName: {{ $name }}-authority
  # Renewing it takes all nodes' certificates with it, so it does not happen in passing.
  duration: 87600h
  privateKey: {algorithm: ECDSA, size: 256}
  issuerRef: {name: {{ $name }}-self-signed, kind: Issuer}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-authority
  labels: {{- include "heronry.labels" . | nindent 4 }}
spec:
  ca: {secretName: {{ $name }}-authority}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-peer
  labels: {{- include "heronry.labels" . | nindent 4 }}
spec:
  secretName: {{ include "heronry.peerSecret" . }}
  dnsNames: [{{ include "heronry.clusterName" . | quote }}]
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  issuerRef: {name: {{ $name }}-authority, kind: Issuer}
{{- end }}

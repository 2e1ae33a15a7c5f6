{{/* Names of everything in this release begin with it. A Service's name has no dot, and before Kubernetes 1.36 no digit first. */}}
{{- define "heronry.fullname" -}}
{{- $name := replace "." "-" .Release.Name }}
{{- if not (contains "heronry" $name) }}{{ $name = printf "%s-heronry" $name }}{{ end }}
{{- $name = $name | trunc 40 | trimSuffix "-" }}
{{- if and (regexMatch "^[0-9]" $name) (not (include "heronry.existing" (list . "v1" "Service" $name) | fromJson)) }}
{{- $name = printf "heronry-%s" .Release.Name | replace "." "-" | trunc 40 | trimSuffix "-" }}
{{- end }}
{{- $name }}
{{- end }}

{{/* Labels by which pods of this release are chosen; they never change. */}}
{{- define "heronry.selector" -}}
app.kubernetes.io/name: heronry
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end }}

{{- define "heronry.labels" -}}
{{ include "heronry.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end }}

{{- define "heronry.domains" -}}
{{ prepend .Values.furtherDomains (.Values.domain | default "localhost") | toJson }}
{{- end }}

{{- define "heronry.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{/* Every address of a pod. */}}
{{- define "heronry.any" -}}
{{ .Values.ipv6 | ternary "[::]" "0.0.0.0" }}
{{- end }}

{{/* Secrets, by the name of the part of the values that says which. */}}
{{- define "heronry.tlsSecret" -}}
{{- $issued := empty .Values.tls.issuer.name | ternary "" "-issued" }}
{{- .Values.tls.existingSecret | default (printf "%s-tls%s" (include "heronry.fullname" .) $issued) }}
{{- end }}
{{- define "heronry.peerSecret" -}}
{{- $issued := .Values.peer.certManager | ternary "-issued" "" }}
{{- .Values.peer.existingSecret | default (printf "%s-peer%s" (include "heronry.fullname" .) $issued) }}
{{- end }}
{{- define "heronry.adminSecret" -}}
{{ .Values.admin.existingSecret | default (printf "%s-admin" (include "heronry.fullname" .)) }}
{{- end }}

{{/* The name in certificates of cluster nodes. */}}
{{- define "heronry.clusterName" -}}
{{ dig "peer" "cluster" "heronry" .Values.config }}
{{- end }}

{{/* Where a core is reached by others: dict "root" $ "core" NUMBER. The broker finds itself among its seeds by this, letter by letter. */}}
{{- define "heronry.coreAddress" -}}
{{ $name := include "heronry.fullname" .root }}{{ $name }}-core-{{ .core }}.{{ $name }}-peers:5269
{{- end }}

{{/* How long an edge takes to send its devices away. */}}
{{- define "heronry.handoverSeconds" -}}
{{ divf .Values.edges.connectionsMax .Values.edges.handoversPerSecond | ceil | int }}
{{- end }}

{{/* The broker ends within 10 seconds of SIGTERM; commands around that take a moment. */}}
{{- define "heronry.endSeconds" -}}30{{- end }}

{{- define "heronry.coreGrace" -}}
{{ .Values.cores.terminationGracePeriodSeconds | default (add .Values.cores.waitForOthersSeconds (include "heronry.endSeconds" .)) }}
{{- end }}
{{- define "heronry.edgeGrace" -}}
{{ .Values.edges.terminationGracePeriodSeconds | default (add (include "heronry.handoverSeconds" .) (include "heronry.endSeconds" .)) }}
{{- end }}

{{/* A quantity of Kubernetes as a number of bytes: the API server writes 0.5Ti as 512Gi. */}}
{{- define "heronry.bytes" -}}
{{- $unit := regexFind "[A-Za-z]*$" . }}
{{- $bytes := trimSuffix $unit . | float64 }}
{{- range until (get (dict "k" 1 "K" 1 "M" 2 "G" 3 "T" 4 "P" 5 "E" 6) (trimSuffix "i" $unit) | int) }}
{{- $bytes = mulf $bytes (hasSuffix "i" $unit | ternary 1024 1000) }}
{{- end }}
{{- eq $unit "m" | ternary (divf $bytes 1000) $bytes | ceil | int64 }}
{{- end }}

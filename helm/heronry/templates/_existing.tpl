{{/* An object of this release as the cluster has it, as JSON; {} without it or without a cluster: list $ APIVERSION KIND NAME. */}}
{{- define "heronry.existing" -}}
{{ lookup (index . 1) (index . 2) (first .).Release.Namespace (index . 3) | toJson }}
{{- end }}

{{/* Where the pods of a workload run: dict "selector" LABELS-AS-YAML "spread" strict|even|preferred "values" .Values.cores|edges|gateways.pods. */}}
{{- define "heronry.placement" -}}
{{- $pods := dict "matchLabels" (fromYaml .selector) }}
{{- $affinity := dict -}}
topologySpreadConstraints:
  {{- if eq .spread "preferred" }}
  {{- /* Not a second constraint: the scheduler leaves out all that are preferred at hosts without a zone. */}}
  {{- $apart := dict "weight" 100 "podAffinityTerm" (dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $pods) }}
  {{- $affinity = dict "podAntiAffinity" (dict "preferredDuringSchedulingIgnoredDuringExecution" (list $apart)) }}
  {{- else }}
  - maxSkew: 1
    topologyKey: kubernetes.io/hostname
    whenUnsatisfiable: DoNotSchedule
    # Or a host that takes no pods, such as a control plane, counts as one with none, and no other may have two.
    nodeTaintsPolicy: Honor
    {{- if eq .spread "strict" }}
    # With fewer hosts than this, which is more than a cluster can have, none gets a second pod.
    minDomains: 1000000
    {{- end }}
    labelSelector: {{- toYaml $pods | nindent 6 }}
  {{- end }}
  - maxSkew: 1
    topologyKey: topology.kubernetes.io/zone
    whenUnsatisfiable: ScheduleAnyway
    labelSelector: {{- toYaml $pods | nindent 6 }}
{{- with mergeOverwrite $affinity (.values.affinity | default dict) }}
affinity: {{- toYaml . | nindent 2 }}
{{- end }}
{{- include "heronry.hosts" .values }}
{{- end }}

{{/* Which hosts pods may use: .Values.cores|edges|gateways.pods. */}}
{{- define "heronry.hosts" -}}
{{- with .nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* Pods of hooks use the hosts of the pods that devices connect to: a cluster may have no others that run the image. */}}
{{- define "heronry.helperHosts" -}}
{{- $values := .Values.single | ternary .Values.cores .Values.edges }}
{{- include "heronry.hosts" $values }}
{{- with dig "nodeAffinity" dict ($values.affinity | default dict) }}
affinity: {{- dict "nodeAffinity" . | toYaml | nindent 2 }}
{{- end }}
{{- end }}

{{- /* What Kubernetes cannot change of the cores' volumes is refused before an upgrade has changed anything else. */}}
{{- $name := include "heronry.fullname" . }}
{{- $cores := printf "%s-%s" $name (.Values.single | ternary "single" "core") }}
{{- $others := printf "%s-%s" $name (.Values.single | ternary "core" "single") }}
{{- if include "heronry.existing" (list . "apps/v1" "StatefulSet" $others) | fromJson }}
{{- fail (printf "single is %t, and the data of this release is on the volumes of %s: install a new release, and restore a backup into it" .Values.single $others) }}
{{- end }}
{{- $old := include "heronry.existing" (list . "apps/v1" "StatefulSet" $cores) | fromJson }}
{{- range dig "spec" "volumeClaimTemplates" list $old }}
{{- $wanted := $.Values.cores.volume }}
{{- $kubectl := printf "kubectl -n %s" $.Release.Namespace }}
{{- $orphan := printf "%s delete statefulset %s --cascade=orphan" $kubectl $cores }}
{{- $size := .spec.resources.requests.storage }}
{{- if ne (include "heronry.bytes" $wanted.size) (include "heronry.bytes" $size) }}
{{- $steps := list }}
{{- if gt (include "heronry.bytes" $wanted.size | int64) (include "heronry.bytes" $size | int64) }}
{{- range $core := until (int $old.spec.replicas) }}
{{- $steps = append $steps (printf `%s patch pvc data-%s-%d -p '{"spec":{"resources":{"requests":{"storage":"%s"}}}}'` $kubectl $cores $core $wanted.size) }}
{{- end }}
{{- end }}
{{- fail (printf "cores.volume.size is %s, the StatefulSet %s has %s, and Kubernetes cannot change that. Volumes only grow. Run this, which stops no pod, and upgrade again:\n  %s" $wanted.size $cores $size (append $steps $orphan | join "\n  ")) }}
{{- end }}
{{- $class := .spec.storageClassName | default "" }}
{{- if ne ($wanted.storageClass | default "") $class }}
{{- fail (printf "cores.volume.storageClass is %q, the StatefulSet %s has %q, and Kubernetes cannot change that. Only new volumes get another class. Run this, which stops no pod, and upgrade again:\n  %s" $wanted.storageClass $cores $class $orphan) }}
{{- end }}
{{- end }}

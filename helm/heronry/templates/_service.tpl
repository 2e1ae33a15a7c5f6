{{/* How a Service for clients is exposed: dict "root" $ "name" NAME "values" .Values.service|web.service|gateways.service "ports" LIST. */}}
{{- define "heronry.exposure" -}}
{{- $common := .root.Values.service }}
{{- $old := include "heronry.existing" (list .root "v1" "Service" .name) | fromJson }}
{{- $taken := dict }}
{{- range .ports }}
{{- $port := printf "%d/%s" (int .service) (.protocol | default "TCP") }}
{{- if hasKey $taken $port }}
{{- fail (printf "%s and %s both have the port %s of the Service %s: give one of them another" (get $taken $port) .name $port $.name) }}
{{- end }}
{{- $_ := set $taken $port .name }}
{{- end -}}
type: {{ .values.type }}
{{- if ne .values.type "ClusterIP" }}
externalTrafficPolicy: {{ $common.externalTrafficPolicy }}
{{- end }}
{{- if eq .values.type "LoadBalancer" }}
{{- /* A controller may have put in a class that the values do not name. */}}
{{- $class := dig "spec" "loadBalancerClass" "" $old }}
{{- with $common.loadBalancerClass }}
{{- if and (eq (dig "spec" "type" "" $old) "LoadBalancer") (ne . $class) }}
{{- fail (printf "service.loadBalancerClass is %q, the Service %s has %q, and Kubernetes cannot change that: delete the Service first; its address will be another" . $.name $class) }}
{{- end }}
loadBalancerClass: {{ quote . }}
{{- end }}
{{- end }}
{{- if hasKey .values "sessionAffinity" }}
{{- /* Some providers make no load balancer for ClientIP. A Service that works with it keeps it. */}}
{{- $works := or (ne (dig "spec" "type" "" $old) "LoadBalancer") (dig "status" "loadBalancer" "ingress" list $old) }}
{{- $kept := and $works (eq (dig "spec" "type" "" $old) .values.type) (dig "spec" "sessionAffinity" "" $old) }}
sessionAffinity: {{ .values.sessionAffinity | default $kept | default "None" }}
{{- end }}
{{- end }}

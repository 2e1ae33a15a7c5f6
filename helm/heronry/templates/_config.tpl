{{/* The broker's configuration file: dict "root" $ "role" core|edge|single|gateway|sink. What the chart knows goes before what `config` says. */}}
{{- define "heronry.config" -}}
{{- $values := .root.Values }}
{{- $any := include "heronry.any" .root }}
{{- $roles := dict "core" (list "core") "edge" (list "edge") "single" (list "edge" "core") }}
{{- $ours := dict
  "domains" (include "heronry.domains" .root | fromJsonArray)
  "roles" (get $roles .role)
  "storage" (dict "data" "/var/lib/heronry/data")
  "admin" (dict "listen" (printf "%s:5280" $any))
}}
{{- if include "heronry.showsCertificate" . }}
{{- $_ := set $ours "tls" (dict "certificate" "/etc/heronry/tls/tls.crt" "key" "/etc/heronry/tls/tls.key") }}
{{- end }}
{{- if ne .role "core" }}
{{- $_ := set $ours "edge" (dict "c2s" (list (printf "%s:5222" $any)) "c2s_tls" (list (printf "%s:5223" $any))) }}
{{- $_ := set $ours "gateway" (include "heronry.gatewayConfig" . | fromJson) }}
{{- $_ := set $ours "limits" (dict "edge" (dict
  "connections_max" $values.edges.connectionsMax
  "handovers_per_second_max" $values.edges.handoversPerSecond
)) }}
{{- end }}
{{- if $values.federation.enabled }}
{{- /* In pods, 5269 is the port of cluster nodes. */}}
{{- $_ := set $ours "federation" (dict "enabled" true "listen" (list (printf "%s:5369" $any)) "listen_tls" (list (printf "%s:5370" $any))) }}
{{- end }}
{{- $ours = mergeOverwrite $ours (include "heronry.webConfig" . | fromYaml) }}
{{- if eq .role "gateway" }}
{{- $ours = pick $ours "domains" "storage" "admin" "tls" "gateway" }}
{{- else if eq .role "sink" }}
{{- $ours = pick $ours "domains" "storage" "admin" "tls" }}
{{- else if ne .role "single" }}
{{- /* Cores beyond the third join those three, so more of them change nothing here, and restart nobody. */}}
{{- $seeds := list }}
{{- range $core := until 3 }}{{ $seeds = append $seeds (include "heronry.coreAddress" (dict "root" $.root "core" $core)) }}{{ end }}
{{- $peer := dict
  "listen" (printf "%s:5269" $any)
  "seeds" $seeds
  "certificate" "/etc/heronry/peer/tls.crt"
  "key" "/etc/heronry/peer/tls.key"
  "ca" "/etc/heronry/peer/ca.crt"
}}
{{- if eq .role "core" }}
{{- $settings := list }}
{{- range $name, $value := $values.clusterSettings }}{{ $settings = append $settings (print $name "=" $value) }}{{ end }}
{{- $_ := merge $peer (dict "bootstrap" (len $seeds) "settings" $settings) }}
{{- end }}
{{- $_ := set $ours "peer" $peer }}
{{- end }}
{{- /* The pods' seccomp profile allows it, which the broker cannot know. */}}
{{- if not (hasKey $values.config "batch_scheduling") }}{{ $_ := set $ours "batch_scheduling" true }}{{ end }}
{{- include "heronry.toml" (dict "prefix" "" "values" (mergeOverwrite (deepCopy $values.config) $ours)) | trim }}
{{- end }}

{{/* Keys with all their sections in front, one a line. What JSON says of texts, numbers and lists, TOML says, too. */}}
{{- define "heronry.toml" -}}
{{- range $key, $value := .values }}
{{- $name := print $.prefix $key }}
{{- if kindIs "map" $value }}
{{- include "heronry.toml" (dict "prefix" (print $name ".") "values" $value) }}
{{- else }}
{{ $name }} = {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

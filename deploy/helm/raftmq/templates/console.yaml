{{- if .Values.console.enabled }}
{{- if not .Values.auth.enabled }}
{{- fail "the console needs auth.enabled=true, because users log in as broker users; or set console.enabled=false" }}
{{- end }}
{{- $self := dict "root" $ "name" "console" }}
{{- $hosts := concat (list "localhost" "127.0.0.1" (include "raftmq.name" $self) (include "raftmq.host" $self)) .Values.console.allowedHosts }}
{{- $args := list "console" "--host" "0.0.0.0" "--allowed-hosts" (join "," $hosts) }}
{{- $probe := dict "path" "/healthz" "port" "http" }}
{{- if .Values.tls.enabled }}
{{- $args = concat $args (list "--tls-cert" "/etc/raftmq/tls/tls.crt" "--tls-key" "/etc/raftmq/tls/tls.key") }}
{{- $_ := set $probe "scheme" "HTTPS" }}
{{- else }}
{{- $args = append $args "--allow-plaintext" }}
{{- end }}
{{- $ports := dict "http" 8090 }}
{{ include "raftmq.workload" (dict "root" $ "name" "console" "values" .Values.console "args" $args "probe" $probe "ports" $ports) }}
---
{{ include "raftmq.service" (dict "root" $ "name" "console" "ports" $ports) }}
{{- end }}

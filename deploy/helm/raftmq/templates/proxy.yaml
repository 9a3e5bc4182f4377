{{- if .Values.proxy.enabled }}
{{- $ports := dict "grpc" 8081 "remoting" 8080 }}
{{ include "raftmq.workload" (dict "root" $ "name" "proxy" "values" .Values.proxy "args" (list "proxy") "config" (dict) "ports" $ports) }}
---
{{ include "raftmq.service" (dict "root" $ "name" "proxy" "ports" $ports "service" .Values.proxy.service) }}
{{- end }}

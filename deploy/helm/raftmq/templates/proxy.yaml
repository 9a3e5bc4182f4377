{{- if .Values.proxy.enabled }}
{{- $ports := dict "grpc" 8081 "remoting" 8080 }}
{{- $auth := .Values.auth.enabled }}
{{- $config := dict "tls.enable" .Values.tls.enabled "authenticationEnabled" $auth "authorizationEnabled" $auth }}
{{ include "raftmq.workload" (dict "root" $ "name" "proxy" "values" .Values.proxy "args" (list "proxy") "config" $config "ports" $ports) }}
---
{{ include "raftmq.service" (dict "root" $ "name" "proxy" "ports" $ports "service" .Values.proxy.service) }}
{{- end }}

{{- range $group := .Values.groups }}
{{- $values := mergeOverwrite (deepCopy $.Values.broker) $group }}
{{- $self := dict "root" $ "name" $group.name }}
{{- $domain := include "raftmq.podDomain" $ }}
{{- $peers := list }}
{{- range $i := until (int $values.replicas) }}
{{- $peers = append $peers (printf "n%d-%s-%d.%s:40911" $i (include "raftmq.name" $self) $i $domain) }}
{{- end }}
{{- /* Each node finds its id by looking up its host name in dLegerPeers. */}}
{{- $config := dict
  "brokerName" $group.name
  "brokerIP1" (printf "$(POD_NAME).%s" $domain)
  "stableAddress" (printf "%s:10911" (include "raftmq.host" $self))
  "enableDLegerCommitLog" true
  "dLegerPeers" (join ";" $peers)
}}
{{- if $.Values.auth.enabled }}
{{- $_ := set $config "authenticationEnabled" true }}
{{- $_ := set $config "authorizationEnabled" true }}
{{- $_ := set $config "initAuthenticationUser" (dict "username" "admin" "password" "$(ADMIN_PASSWORD)") }}
{{- end }}
{{- $ports := dict "remoting" 10911 "vip" 10909 }}
{{- if $.Values.amqp.enabled }}
{{- $_ := set $config "enableAmqp" true }}
{{- $_ := set $ports "amqp" 5672 }}
{{- end }}
{{- if $.Values.mqtt.enabled }}
{{- $_ := set $config "enableMqtt" true }}
{{- $_ := set $config "mqttBrokerName" (first $.Values.groups).name }}
{{- $_ := set $ports "mqtt" 1883 }}
{{- end }}
---
{{ include "raftmq.workload" (dict "root" $ "name" $group.name "values" $values "args" (list "broker") "config" $config "ports" (merge (dict "peer" 40911) $ports)) }}
---
# The stable address of the group. Followers forward to the leader.
{{ include "raftmq.service" (dict "root" $ "name" $group.name "ports" $ports) }}
{{- end }}

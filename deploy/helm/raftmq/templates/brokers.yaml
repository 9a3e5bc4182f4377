{{- /* The installed groups, each with the group that it was told to join. Empty under "helm template". */}}
{{- $installed := dict }}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
{{- $name := dig "metadata" "labels" "app.kubernetes.io/component" "namesrv" . }}
{{- $isOwn := eq (dig "metadata" "labels" "app.kubernetes.io/instance" "" .) $.Release.Name }}
{{- if and $isOwn (ne $name "namesrv") (eq .metadata.name (include "raftmq.name" (dict "root" $ "name" $name))) }}
{{- $_ := set $installed $name $name }}
{{- range (first .spec.template.spec.containers).env }}
{{- if eq .name "RAFTMQ_BROKER_METADATA_BROKER_NAME" }}{{ $_ := set $installed $name .value }}{{ end }}
{{- end }}
{{- end }}
{{- end }}
{{- $removed := .Values.removedGroups | default list }}
{{- $names := list }}
{{- range .Values.groups }}
{{- if has .name (concat $names $removed) }}
{{- fail (printf "the name %s appears twice in groups and removedGroups" .name) }}
{{- end }}
{{- $names = append $names .name }}
{{- end }}
{{- range $name, $_ := $installed }}
{{- if not (has $name (concat $names $removed)) }}
{{- fail (printf "%s is installed but missing from groups, so its messages would become unavailable. Put it back, or run \"raftmq cluster drain %s\" and \"raftmq cluster remove %s\" and then list it in removedGroups (docs/operations/containers.md)" $name $name $name) }}
{{- end }}
{{- end }}
{{- /* A new group joins an installed one, wherever it is in the list. An installed group keeps its value, and so its pods. */}}
{{- $toJoin := keys $installed | sortAlpha | first | default (first $names) }}
{{- /* Argo CD renders without the check above, so it must leave a group running that is dropped from the list. */}}
{{- $kept := dict "argocd.argoproj.io/sync-options" "Prune=false" }}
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
  "metadataBrokerName" (get $installed $group.name | default $toJoin)
  "brokerIP1" (printf "$(POD_NAME).%s" $domain)
  "raftHostId" "$(NODE_NAME)"
  "stableAddress" (printf "%s:10911" (include "raftmq.host" $self))
  "enableDLegerCommitLog" true
  "dLegerPeers" (join ";" $peers)
}}
{{- if ($.Values.hosts).cores }}
{{- $capacity := include "raftmq.capacity" (dict "root" $ "groups" (len $.Values.groups)) | fromJson }}
{{- if gt (int $capacity.nodes) 1 }}{{ $_ := set $config "ioThreads" $capacity.ioThreads }}{{ end }}
{{- end }}
{{- if $.Values.auth.enabled }}
{{- $_ := set $config "authenticationEnabled" true }}
{{- $_ := set $config "authorizationEnabled" true }}
{{- $_ := set $config "initAuthenticationUser" "admin:$(ADMIN_PASSWORD)" }}
{{- end }}
{{- $ports := dict "remoting" 10911 "vip" 10909 }}
{{- if $.Values.amqp.enabled }}
{{- $_ := set $config "enableAmqp" true }}
{{- $_ := set $ports "amqp" 5672 }}
{{- end }}
{{- if $.Values.mqtt.enabled }}
{{- $_ := set $config "enableMqtt" true }}
{{- $_ := set $ports "mqtt" 1883 }}
{{- end }}
---
{{ include "raftmq.workload" (dict "root" $ "name" $group.name "values" $values "annotations" $kept "args" (list "broker") "config" $config "ports" (merge (dict "peer" 40911) $ports)) }}
---
# The stable address of the group. Followers forward to the leader.
{{ include "raftmq.service" (dict "root" $ "name" $group.name "ports" $ports "service" (dict "annotations" $kept)) }}
{{- end }}

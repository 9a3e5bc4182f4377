{{/* The model of src/tools/init/capacity.ts. A test compares the two. */}}

{{/* Takes "root" and "groups", a number. Returns plannedRate, ioThreads and the nodes on the fullest host, as JSON. */}}
{{- define "raftmq.capacity" -}}
{{- $cost := .root.Files.Get "message-cost.json" | fromJson }}
{{- $cores := .root.Values.hosts.cores }}
{{- $replicas := .root.Values.broker.replicas }}
{{- $nodes := divf (mul .groups $replicas) .root.Values.hosts.count | ceil }}
{{- $leaders := divf $nodes $replicas | ceil }}
{{- $hostUs := addf (mulf $leaders $cost.leader) (mulf (subf $nodes $leaders) $cost.follower) }}
{{- $leaderCores := round (divf (mulf $cores $cost.leader) $hostUs) 0 }}
{{- $ioThreads := le (int $cores) 2 | ternary 0 (min (sub $leaderCores 1) (div $cores 2) 4 | max 0) }}
{{- $threadUs := $cost.leader }}
{{- if $ioThreads }}{{ $threadUs = maxf $cost.leaderMainThread (divf (subf $cost.leader $cost.leaderMainThread) $ioThreads) }}{{ end }}
{{- $rate := round (divf (mulf 0.5 .groups 1000000) (maxf $threadUs (divf $hostUs $cores))) 0 | int }}
{{- $unit := printf "1%s" (repeat (sub (len (toString $rate)) 2 | int) "0") | int }}
{{- dict "plannedRate" (mul (round (divf $rate $unit) 0) $unit) "ioThreads" $ioThreads "nodes" $nodes | toJson }}
{{- end }}

{{- define "raftmq.proposedGroups" -}}
{{- $cost := .Files.Get "message-cost.json" | fromJson }}
{{- $groupUs := addf $cost.leader (mulf (sub .Values.broker.replicas 1) $cost.follower) }}
{{- $leaders := round (divf (mulf .Values.hosts.cores $cost.leaderMainThread) $groupUs) 0 }}
{{- mul .Values.hosts.count (min $leaders (div 26 .Values.hosts.count) | max 1) }}
{{- end }}

{{/* What the groups can carry, and how many would use the hosts. */}}
{{- define "raftmq.sizing" -}}
{{- $groups := len .Values.groups }}
{{- $rate := (include "raftmq.capacity" (dict "root" . "groups" $groups) | fromJson).plannedRate | int }}
{{- $proposed := include "raftmq.proposedGroups" . | int }}
{{- $proposedRate := (include "raftmq.capacity" (dict "root" . "groups" $proposed) | fromJson).plannedRate | int -}}
With {{ $groups }} {{ $groups | plural "group" "groups" }}, plan for {{ $rate }} messages/s of 1 KiB from remoting clients (docs/operations/sizing.md).
{{- if and (gt $proposed $groups) (gt $proposedRate $rate) }}
{{ $proposed }} groups would use all cores, for {{ $proposedRate }} messages/s: append them to "groups".
{{- end }}
{{- end }}

{{/* Templates that take a dict expect "root" (the chart context) and "name" (a group, namesrv, proxy or console). */}}

{{/* With a group name of up to 20 characters, this stays within the 52 that a StatefulSet name may have. */}}
{{- define "raftmq.fullname" -}}
{{- ternary .Release.Name (printf "%s-raftmq" .Release.Name) (contains "raftmq" .Release.Name) | trunc 31 | trimSuffix "-" -}}
{{- end }}

{{- define "raftmq.name" -}}
{{ include "raftmq.fullname" .root }}-{{ .name }}
{{- end }}

{{/* The DNS name of a Service. A pod of a StatefulSet is <pod>.<the host of "nodes">. */}}
{{- define "raftmq.host" -}}
{{ include "raftmq.name" . }}.{{ .root.Release.Namespace }}.svc.{{ .root.Values.clusterDomain }}
{{- end }}

{{- define "raftmq.podDomain" -}}
{{ include "raftmq.host" (dict "root" . "name" "nodes") }}
{{- end }}

{{/* Brokers must register with every name server, so these are not behind one address. */}}
{{- define "raftmq.namesrvAddr" -}}
{{- range $i := until (int .Values.namesrv.replicas) -}}
{{ if $i }};{{ end }}{{ include "raftmq.fullname" $ }}-namesrv-{{ $i }}.{{ include "raftmq.podDomain" $ }}:9876
{{- end -}}
{{- end }}

{{- define "raftmq.authSecret" -}}
{{ .Values.auth.existingSecret | default (printf "%s-auth" (include "raftmq.fullname" .)) }}
{{- end }}

{{- define "raftmq.tlsSecret" -}}
{{ .Values.tls.existingSecret | default (printf "%s-tls" (include "raftmq.fullname" .)) }}
{{- end }}

{{/* A value as text. toString would write a large number with an exponent. */}}
{{- define "raftmq.text" -}}
{{ ternary . (toJson .) (kindIs "string" .) }}
{{- end }}

{{- define "raftmq.image" -}}
{{ printf "%s:%s" .Values.image.repository (include "raftmq.text" (.Values.image.tag | default .Chart.AppVersion)) | quote }}
{{- end }}

{{/* The names that the certificate must have, separated by spaces. */}}
{{- define "raftmq.tlsNames" -}}
{{- $services := list "proxy" "console" }}
{{- range .Values.groups }}{{ $services = append $services .name }}{{ end -}}
localhost *.{{ include "raftmq.podDomain" . }}
{{- range $services }}
{{- $self := dict "root" $ "name" . }} {{ include "raftmq.name" $self }} {{ include "raftmq.host" $self }}
{{- end }}
{{- end }}

{{- define "raftmq.selector" -}}
app.kubernetes.io/name: raftmq
app.kubernetes.io/instance: {{ .root.Release.Name | quote }}
{{- with .name }}
app.kubernetes.io/component: {{ . | quote }}
{{- end }}
{{- end }}

{{- define "raftmq.metadata" -}}
name: {{ include "raftmq.name" . }}
namespace: {{ .root.Release.Namespace | quote }}
labels:
  {{- include "raftmq.selector" . | nindent 2 }}
  app.kubernetes.io/version: {{ .root.Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ .root.Release.Service }}
{{- end }}

{{/* Settings that brokers, name servers and proxies share. */}}
{{- define "raftmq.serverConfig" -}}
clusterSecretFile: /etc/raftmq/auth/cluster-secret
metricsExporterType: PROM
metricsPromExporterHost: 0.0.0.0
metricsPromExporterPort: 5557
metricsPromExporterTls: disabled
{{- if not (.Values.metrics).public }}
metricsPromExporterToken: $(METRICS_TOKEN)
{{- end }}
{{- if .Values.tls.enabled }}
tls.server.mode: enforcing
tls.server.certPath: /etc/raftmq/tls/tls.crt
tls.server.keyPath: /etc/raftmq/tls/tls.key
tls.server.trustCertPath: /etc/raftmq/tls/ca.crt
{{- end }}
{{- end }}

{{/*
A pod template. Also takes "values" (the component's), "args", "ports", and either "config" (the settings of a server,
which values.config overrides) or "probe" (for the console).
*/}}
{{- define "raftmq.pod" -}}
{{- $all := .root.Values }}
{{- $command := first .args }}
{{- $isServer := hasKey . "config" -}}
metadata:
  labels:
    {{- include "raftmq.selector" . | nindent 4 }}
  {{- $scrape := dict "prometheus.io/scrape" (toString $isServer) "prometheus.io/port" "5557" }}
  annotations:
    {{- mergeOverwrite $scrape $all.podAnnotations | toYaml | nindent 4 }}
spec:
  automountServiceAccountToken: false
  {{- with .values.serviceAccountName }}
  serviceAccountName: {{ . | quote }}
  {{- end }}
  enableServiceLinks: false
  {{- if eq $command "broker" }}
  # Process 1 ignores SIGKILL and SIGSTOP from its own container, which "raftmq verify --fault" sends.
  shareProcessNamespace: true
  {{- end }}
  terminationGracePeriodSeconds: 45
  securityContext:
    {{- toYaml $all.podSecurityContext | nindent 4 }}
  {{- with $all.image.pullSecrets }}
  imagePullSecrets:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .values.nodeSelector }}
  nodeSelector:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .values.tolerations }}
  tolerations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- $selector := dict "matchLabels" (include "raftmq.selector" . | fromYaml) }}
  {{- $term := dict "topologyKey" $all.antiAffinity.topologyKey "labelSelector" $selector }}
  affinity:
    podAntiAffinity:
      {{- /* A Deployment starts a new pod before it stops an old one, which a hard rule could block. */}}
      {{- if and .values.storage (eq $all.antiAffinity.type "required") }}
      requiredDuringSchedulingIgnoredDuringExecution:
        {{- list $term | toYaml | nindent 8 }}
      {{- else }}
      preferredDuringSchedulingIgnoredDuringExecution:
        {{- list (dict "weight" 100 "podAffinityTerm" $term) | toYaml | nindent 8 }}
      {{- end }}
  containers:
    - name: {{ $command }}
      image: {{ include "raftmq.image" .root }}
      imagePullPolicy: {{ $all.image.pullPolicy }}
      args: {{ toJson .args }}
      env:
        - name: POD_NAME
          valueFrom:
            fieldRef: { fieldPath: metadata.name }
        {{- if eq $command "broker" }}
        - name: NODE_NAME
          valueFrom:
            fieldRef: { fieldPath: spec.nodeName }
        {{- end }}
        - name: NAMESRV_ADDR
          value: {{ include "raftmq.namesrvAddr" .root }}
        {{- if and $all.auth.enabled (eq $command "broker") }}
        - name: ADMIN_PASSWORD
          valueFrom:
            secretKeyRef: { name: {{ include "raftmq.authSecret" .root | quote }}, key: admin-password }
        {{- end }}
        {{- if and $isServer (not ($all.metrics).public) }}
        - name: METRICS_TOKEN
          valueFrom:
            secretKeyRef: { name: {{ include "raftmq.authSecret" .root | quote }}, key: metrics-token }
        {{- end }}
        {{- if $all.tls.enabled }}
        - name: RAFTMQ_TLS_CA
          value: /etc/raftmq/tls/ca.crt
        {{- end }}
        {{- with .values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- if $isServer }}
        {{- $config := include "raftmq.serverConfig" .root | fromYaml }}
        {{- range $overrides := list .config .values.config }}
        {{- range $key, $value := $overrides }}{{ $_ := set $config $key $value }}{{ end }}
        {{- end }}
        {{- range $key, $value := $config }}
        - name: RAFTMQ_{{ upper $command }}_{{ regexReplaceAll "([a-z])([A-Z])" $key "${1}_${2}" | replace "." "_" | upper }}
          {{- /* Kubernetes reads $$ as $. Only $(NAME) keeps its meaning, a reference to a variable above. */}}
          value: {{ regexReplaceAll "\\$(\\$\\(\\w+\\))" (include "raftmq.text" $value | replace "$" "$$") "${1}" | quote }}
        {{- end }}
        {{- end }}
      ports:
        {{- range $name, $port := .ports }}
        - { name: {{ $name }}, containerPort: {{ $port }} }
        {{- end }}
        {{- if $isServer }}
        - { name: metrics, containerPort: 5557 }
        {{- end }}
      {{- $probe := .probe | default (dict "path" "/ready" "port" "metrics") }}
      readinessProbe:
        httpGet: {{ toJson $probe }}
        periodSeconds: 2
        timeoutSeconds: 2
        # Outlasts an election, so that a Service keeps its endpoints.
        failureThreshold: 3
      {{- /* A broker exits by itself after a fatal error, and recovering a large log can take a long time. */}}
      {{- if ne $command "broker" }}
      livenessProbe:
        httpGet: {{ .probe | default (dict "path" "/health" "port" "metrics") | toJson }}
        initialDelaySeconds: 30
        timeoutSeconds: 5
        failureThreshold: 6
      {{- end }}
      {{- if has $command (list "broker" "proxy") }}
      lifecycle:
        # Keeps serving until the Service has stopped sending new connections.
        preStop:
          exec: { command: [sleep, "3"] }
      {{- end }}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: { drop: [ALL] }
      resources:
        {{- toYaml .values.resources | nindent 8 }}
      volumeMounts:
        {{- if .values.storage }}
        - { name: data, mountPath: /var/lib/raftmq }
        {{- end }}
        {{- if $isServer }}
        - { name: auth, mountPath: /etc/raftmq/auth, readOnly: true }
        {{- end }}
        {{- if $all.tls.enabled }}
        - { name: tls, mountPath: /etc/raftmq/tls, readOnly: true }
        {{- end }}
  volumes:
    {{- if $isServer }}
    - name: auth
      secret:
        secretName: {{ include "raftmq.authSecret" .root | quote }}
        items: [{ key: cluster-secret, path: cluster-secret }]
    {{- end }}
    {{- if $all.tls.enabled }}
    - name: tls
      secret:
        secretName: {{ include "raftmq.tlsSecret" .root | quote }}
    {{- end }}
{{- end }}

{{/* A StatefulSet if values.storage is set and otherwise a Deployment, with its disruption budget. Takes what raftmq.pod does, and "annotations". */}}
{{- define "raftmq.workload" -}}
{{- $replicas := hasKey .values "replicas" | ternary .values.replicas 1 | int -}}
apiVersion: apps/v1
kind: {{ if .values.storage }}StatefulSet{{ else }}Deployment{{ end }}
metadata:
  {{- include "raftmq.metadata" . | nindent 2 }}
  {{- with .annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  replicas: {{ $replicas }}
  selector:
    matchLabels:
      {{- include "raftmq.selector" . | nindent 6 }}
  template:
    {{- include "raftmq.pod" . | nindent 4 }}
  {{- with .values.storage }}
  serviceName: {{ include "raftmq.fullname" $.root }}-nodes
  # A node is not ready without a quorum, so an ordered start would block. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  {{- if eq $.name "namesrv" }}
  # A restarted name server learns routes from the next periodic registration of each broker.
  minReadySeconds: 35
  {{- end }}
  # The data outlives its StatefulSet.
  persistentVolumeClaimRetentionPolicy: { whenDeleted: Retain, whenScaled: Retain }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .className }}
        storageClassName: {{ include "raftmq.text" . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .size }}
  {{- end }}
{{- if gt $replicas 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "raftmq.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "raftmq.selector" . | nindent 6 }}
{{- end }}
{{- end }}

{{/* A Service for the ready pods of a component. Also takes "ports" and optionally "service" (type and annotations). */}}
{{- define "raftmq.service" -}}
apiVersion: v1
kind: Service
metadata:
  {{- include "raftmq.metadata" . | nindent 2 }}
  {{- with (.service).annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ (.service).type | default "ClusterIP" }}
  selector:
    {{- include "raftmq.selector" . | nindent 4 }}
  ports:
    {{- range $name, $port := .ports }}
    - { name: {{ $name }}, port: {{ $port }} }
    {{- end }}
{{- end }}

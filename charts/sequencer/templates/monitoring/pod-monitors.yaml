{{- with (.Values.monitoring).podMonitor }}
{{- if dig "enabled" ($.Capabilities.APIVersions.Has "monitoring.coreos.com/v1/PodMonitor") . }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "sequencer.name" $ }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "sequencer.monitoringLabels" $ | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "sequencer.selector" $ | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      interval: {{ .interval | default "30s" }}
      # The labels `namespace` and `name` of these metrics identify resources, not the operator.
      honorLabels: true
---
# Replicas of services, gateways and backups that need no certificate, in all namespaces.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "sequencer.name" $ }}-services
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "sequencer.monitoringLabels" $ | nindent 4 }}
spec:
  namespaceSelector:
    any: true
  selector:
    matchLabels:
      app.kubernetes.io/managed-by: sequencer-operator
    matchExpressions:
      - { key: sequencer.dev/part, operator: In, values: [replica, backup] }
      - { key: sequencer.dev/tls, operator: NotIn, values: [required] }
  podMetricsEndpoints:
    - port: metrics
      interval: {{ .interval | default "30s" }}
      relabelings:
        # Replicas have the first label, backups the second one.
        - sourceLabels: [__meta_kubernetes_pod_label_sequencer_dev_follows]
          regex: (.+)
          targetLabel: sequencer_cluster
        - sourceLabels: [__meta_kubernetes_pod_label_sequencer_dev_cluster]
          regex: (.+)
          targetLabel: sequencer_cluster
---
# HTTP gateways that run as Deployments, in all namespaces.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "sequencer.name" $ }}-http
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "sequencer.monitoringLabels" $ | nindent 4 }}
spec:
  namespaceSelector:
    any: true
  selector:
    matchLabels:
      sequencer.dev/part: http
  podMetricsEndpoints:
    - port: metrics
      interval: {{ .interval | default "30s" }}
{{- range $cluster := .clusters }}
{{- range $part, $label := dict "member" "cluster" "backup" "cluster" "replica" "follows" }}
{{- $isMember := eq $part "member" }}
---
# Only a PodMonitor in the namespace of a cluster can read its Secrets.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "sequencer.name" $ }}-{{ ternary "cluster" $part $isMember }}-{{ $cluster.name }}
  namespace: {{ $cluster.namespace }}
  labels: {{- include "sequencer.monitoringLabels" $ | nindent 4 }}
spec:
  selector:
    matchLabels:
      sequencer.dev/{{ $label }}: {{ $cluster.name }}
    {{- if $isMember }}
    matchExpressions:
      - { key: sequencer.dev/part, operator: In, values: [member, learner] }
    {{- else }}
      sequencer.dev/part: {{ $part }}
      sequencer.dev/tls: required
    {{- end }}
  podMetricsEndpoints:
    - port: {{ ternary "admin" "metrics" $isMember }}
      interval: {{ $.Values.monitoring.podMonitor.interval | default "30s" }}
      {{- if $cluster.plain }}
      authorization:
        credentials: { name: {{ $cluster.name }}-credentials, key: admin-token }
      {{- else }}
      scheme: https
      tlsConfig:
        serverName: metrics.{{ $cluster.name }}.{{ $cluster.namespace }}.sequencer
        ca:
          secret: { name: {{ $cluster.name }}-tls-monitor, key: ca.crt }
        cert:
          secret: { name: {{ $cluster.name }}-tls-monitor, key: tls.crt }
        keySecret: { name: {{ $cluster.name }}-tls-monitor, key: tls.key }
      {{- end }}
      relabelings:
        - sourceLabels: [__meta_kubernetes_pod_label_sequencer_dev_{{ $label }}]
          targetLabel: sequencer_cluster
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- with (.Values.monitoring).rules }}
{{- if dig "enabled" ($.Capabilities.APIVersions.Has "monitoring.coreos.com/v1/PrometheusRule") . }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "sequencer.name" $ }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "sequencer.monitoringLabels" $ | nindent 4 }}
spec:
  {{- $.Files.Get "files/monitoring/alerts.yaml" | replace "docs/guides/alerts.md#" (printf "%s#" (.runbookUrl | default "docs/guides/alerts.md")) | nindent 2 }}
{{- end }}
{{- end }}

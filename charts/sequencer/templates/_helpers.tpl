{{- define "sequencer.name" -}}
{{- if eq .Release.Name .Chart.Name -}}{{ printf "%s-operator" .Chart.Name }}{{- else -}}{{ printf "%s-sequencer-operator" .Release.Name | trunc 63 | trimSuffix "-" }}{{- end -}}
{{- end }}

{{- define "sequencer.selector" -}}
app.kubernetes.io/name: sequencer-operator
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "sequencer.labels" -}}
{{ include "sequencer.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/part-of: sequencer
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end }}

{{- /* `helm upgrade --reuse-values` keeps the values of a release that may be older than `monitoring`. */ -}}
{{- define "sequencer.monitoringLabels" -}}
{{- merge (include "sequencer.labels" . | fromYaml) (.Values.monitoring.labels | default dict) | toYaml -}}
{{- end }}

{{- define "sequencer.image" -}}
{{- if hasPrefix "sha256:" .Values.image.tag -}}{{ .Values.image.repository }}@{{ .Values.image.tag }}{{- else -}}{{ .Values.image.repository }}:{{ .Values.image.tag }}{{- end -}}
{{- end }}

{{- define "sequencer.securityContext" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities:
  drop: [ALL]
{{- end }}

{{- define "sequencer.podSecurityContext" -}}
runAsNonRoot: true
{{- $user := .Values.userId | default 10001 }}
{{- if ne (toString $user) "Auto" }}
runAsUser: {{ int64 $user }}
runAsGroup: {{ int64 $user }}
{{- end }}
seccompProfile:
  type: RuntimeDefault
{{- end }}

{{- define "sequencer.upgradeCheck" -}}
- name: upgrade-check
  image: {{ include "sequencer.image" . }}
  imagePullPolicy: {{ .Values.image.pullPolicy }}
  command: [sequencer-operator, check{{ range .Values.namespaces }}, --watch={{ . }}{{ end }}]
  env:
    - name: POD_NAMESPACE
      valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
  resources: {{- toYaml .Values.resources | nindent 4 }}
  securityContext: {{- include "sequencer.securityContext" . | nindent 4 }}
  terminationMessagePolicy: FallbackToLogsOnError
  volumeMounts:
    - { name: scratch, mountPath: /tmp }
{{- end }}

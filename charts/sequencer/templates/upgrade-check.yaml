{{- if .Release.IsUpgrade }}
# Refuses an upgrade from an earlier release before anything has changed, if a cluster is not ready for it. Tools that
# only render the chart get no hook, because it would lack its service account at their first install. With them, the
# init container of the operator refuses.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "sequencer.name" . | trunc 57 | trimSuffix "-" }}-check
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sequencer.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 240
  template:
    metadata:
      # A NetworkPolicy that admits the operator admits this pod too. The Deployment does not select it.
      labels:
        app.kubernetes.io/name: sequencer-operator
        app.kubernetes.io/component: upgrade-check
    spec:
      restartPolicy: Never
      serviceAccountName: {{ include "sequencer.name" . }}
      securityContext: {{- include "sequencer.podSecurityContext" . | nindent 8 }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers: {{- include "sequencer.upgradeCheck" . | nindent 8 }}
      volumes:
        - name: scratch
          emptyDir: { sizeLimit: 16Mi }
{{- end }}

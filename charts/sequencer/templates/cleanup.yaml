{{- if .Values.cleanup.enabled }}
# Before an uninstall, removes the finalizers of all clusters, so that they can be deleted without an operator.
# Their data stays.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "sequencer.name" . }}-release
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sequencer.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-delete
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 2
  activeDeadlineSeconds: 120
  template:
    metadata:
      labels:
        app.kubernetes.io/name: sequencer-operator-release
        app.kubernetes.io/instance: {{ .Release.Name }}
    spec:
      restartPolicy: Never
      serviceAccountName: {{ include "sequencer.name" . }}
      securityContext: {{- include "sequencer.podSecurityContext" . | nindent 8 }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: release
          image: {{ include "sequencer.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [sequencer-operator, release{{ range .Values.namespaces }}, --watch={{ . }}{{ end }}]
          env:
            - name: POD_NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
          securityContext: {{- include "sequencer.securityContext" . | nindent 12 }}
          volumeMounts:
            - { name: scratch, mountPath: /tmp }
      volumes:
        - name: scratch
          emptyDir: { sizeLimit: 16Mi }
{{- end }}

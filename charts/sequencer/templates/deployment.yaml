apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "sequencer.name" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sequencer.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  # The Lease determines the active operator, so a new one may start before the old one stops.
  strategy:
    type: RollingUpdate
    rollingUpdate:
      maxUnavailable: 0
      maxSurge: 1
  selector:
    matchLabels: {{- include "sequencer.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "sequencer.labels" . | nindent 8 }}
    spec:
      serviceAccountName: {{ include "sequencer.name" . }}
      terminationGracePeriodSeconds: 15
      securityContext: {{- include "sequencer.podSecurityContext" . | nindent 8 }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "sequencer.selector" . | nindent 14 }}
          # The pods of the previous release must not decide where the new ones go.
          matchLabelKeys: [pod-template-hash]
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: {{- include "sequencer.selector" . | nindent 20 }}
                matchLabelKeys: [pod-template-hash]
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      # While this fails, the pods of an earlier release stay.
      initContainers: {{- include "sequencer.upgradeCheck" . | nindent 8 }}
      containers:
        - name: operator
          image: {{ include "sequencer.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [sequencer-operator, run]
          args:
            - --lease-seconds={{ .Values.leaseSeconds }}
            - --log-level={{ .Values.logLevel }}
            {{- range .Values.namespaces }}
            - --watch={{ . }}
            {{- end }}
            {{- with .Values.nodeImage }}
            - {{ printf "--node-image=%s" . | quote }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
          ports:
            - name: http
              containerPort: 8080
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- include "sequencer.securityContext" . | nindent 12 }}
          # Fails if the operator no longer reconciles its resources, even if its process still runs.
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 20
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 5
            timeoutSeconds: 2
          volumeMounts:
            - { name: scratch, mountPath: /tmp }
      volumes:
        - name: scratch
          emptyDir: { sizeLimit: 16Mi }

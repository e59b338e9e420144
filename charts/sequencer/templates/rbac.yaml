apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "sequencer.name" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sequencer.labels" . | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "sequencer.name" . }}
  labels: {{- include "sequencer.labels" . | nindent 4 }}
rules:
  # The operator's own resources. It never creates or deletes them.
  - apiGroups: [sequencer.dev]
    resources: [sequencerclusters, statemachineservices]
    verbs: [get, list, watch]
  # Finalizers.
  - apiGroups: [sequencer.dev]
    resources: [sequencerclusters, statemachineservices]
    verbs: [patch]
  - apiGroups: [sequencer.dev]
    resources: [sequencerclusters/status, statemachineservices/status]
    verbs: [patch]
  # Some API servers require this permission for owner references (OwnerReferencesPermissionEnforcement).
  - apiGroups: [sequencer.dev]
    resources: [sequencerclusters/finalizers, statemachineservices/finalizers]
    verbs: [update]
  # Objects that the operator creates for these resources.
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [services]
    verbs: [list, create, patch, delete]
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [get, list, create, patch, delete]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [list, create, patch, delete]
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [list, create, patch, delete]
  # Drills: regular tests of the backups.
  - apiGroups: [batch]
    resources: [cronjobs]
    verbs: [list, create, patch, delete]
  # Credentials and certificates of clusters. The operator reads them by name, and cannot list Secrets.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, create, patch, delete]
  - apiGroups: [cert-manager.io]
    resources: [certificates]
    verbs: [list, create, patch, delete]
  # The operator deletes pods one by one, and creates those that pull images or delete data. It annotates a pod so that
  # its kubelet updates the certificates at once.
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [list, patch, delete]
  # A volume tells where its pod can run. The operator sets its reclaim policy to Retain, and reserves it for a new claim
  # after the loss of a namespace.
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get, patch]
  # A new cluster waits for a default class.
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses]
    verbs: [list]
  # No pod is replaced while those in spec.pod are missing.
  - apiGroups: [""]
    resources: [serviceaccounts]
    verbs: [get]
  - apiGroups: [scheduling.k8s.io]
    resources: [priorityclasses]
    verbs: [get]
  - apiGroups: [""]
    resources: [nodes]
    verbs: [list]
  # Only events contain the reason why a StatefulSet cannot create its pods.
  - apiGroups: [""]
    resources: [events]
    verbs: [list, create]
{{- range .Values.namespaces }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "sequencer.name" $ }}-resources
  namespace: {{ . | quote }}
  labels: {{- include "sequencer.labels" $ | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ include "sequencer.name" $ }}
subjects:
  - kind: ServiceAccount
    name: {{ include "sequencer.name" $ }}
    namespace: {{ $.Release.Namespace }}
{{- end }}
{{- $everywhere := include "sequencer.name" . }}
{{- if .Values.namespaces }}
{{- $everywhere = printf "%s-nodes" $everywhere }}
---
# The rules above for the kinds without a namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $everywhere }}
  labels: {{- include "sequencer.labels" . | nindent 4 }}
rules:
  - { apiGroups: [""], resources: [persistentvolumes], verbs: [get, patch] }
  - { apiGroups: [storage.k8s.io], resources: [storageclasses], verbs: [list] }
  - { apiGroups: [scheduling.k8s.io], resources: [priorityclasses], verbs: [get] }
  - { apiGroups: [""], resources: [nodes], verbs: [list] }
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $everywhere }}
  labels: {{- include "sequencer.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $everywhere }}
subjects:
  - kind: ServiceAccount
    name: {{ include "sequencer.name" . }}
    namespace: {{ .Release.Namespace }}
---
# The operator's Lease, only in its own namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "sequencer.name" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sequencer.labels" . | nindent 4 }}
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [sequencer-operator]
    verbs: [get, update]
  {{- if .Values.namespaces }}
  # The copies of the clusters' records, and the zones of its own pods.
  - { apiGroups: [""], resources: [configmaps], verbs: [get, list, create, patch, delete] }
  - { apiGroups: [""], resources: [pods], verbs: [list] }
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "sequencer.name" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sequencer.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "sequencer.name" . }}
subjects:
  - kind: ServiceAccount
    name: {{ include "sequencer.name" . }}
    namespace: {{ .Release.Namespace }}

# values.schema.json describes all values, and helm validates them on install and upgrade.
image:
  repository: localhost/sequencer-operator
  tag: dev
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Image of new clusters without spec.image. A change upgrades no existing cluster.
nodeImage: localhost/sequencer-node:dev

# One operator is active. The others stand by on other Kubernetes nodes, for the loss of its node.
replicas: 2

# The only namespaces with clusters; they must exist. Empty for all.
namespaces: []

leaseSeconds: 15
logLevel: info

crds:
  install: true

resources:
  requests:
    cpu: 50m
    memory: 128Mi
  limits:
    memory: 256Mi

nodeSelector: {}
tolerations: []
priorityClassName: ""
# With Auto, the pods name no user, so that OpenShift chooses one.
userId: 10001

cleanup:
  enabled: true

# docs/guides/alerts.md. Without `enabled`, podMonitor and rules are on where the Prometheus operator is installed.
monitoring:
  labels: {}
  podMonitor:
    interval: 30s
    clusters: []
  rules:
    runbookUrl: docs/guides/alerts.md
  dashboards:
    enabled: false

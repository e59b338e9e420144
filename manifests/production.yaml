# A cluster for production. Copy this file, and set the image and the store. Before you apply it:
#
# - Label the namespace with pod-security.kubernetes.io/enforce=privileged, for the network of the hosts.
# - Create the Secret backup-credentials, for example with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and the Secret
#   replica-credentials for an account that cannot delete the stored log.
# - Give each of three zones a Kubernetes node whose kubelet has `cpuManagerPolicy: static`.
#
# After the loss of the namespace, apply it again: the cluster finds its backup, and waits for your decision.
apiVersion: sequencer.dev/v1alpha1
kind: SequencerCluster
metadata:
  name: main
spec:
  image: registry.example.com/sequencer-node:0.5.0
  replicas: 3
  # The network of the Kubernetes node has the lowest latency. The mode and the storage cannot be changed later.
  network: {mode: Host}
  # Volumes of the default class. `type: Host` uses the disks of the Kubernetes nodes instead.
  storage: {size: 100Gi}
  # A whole number of cores is exclusive under the policy `static`. With it, `idle: Spin` polls instead of sleeping.
  resources: {cpu: 2, memory: 2Gi}
  placement:
    # Each member goes to another zone. `nodeSelector` and `tolerations` select dedicated Kubernetes nodes.
    zoneKey: topology.kubernetes.io/zone
    replaceLost: true
  # Every connection needs a certificate. Your programs mount the Secret main-tls-clients.
  tls: {mode: Operator, plainPrograms: false}
  log:
    durability: Fsync
  backup:
    # Give each cluster a folder of its own.
    stores: ["s3://example-backups/main?region=eu-central-1"]
    credentialsSecret: backup-credentials
    replicaCredentialsSecret: replica-credentials
    # The archiver deletes whatever no restore to a moment of this period needs.
    recoveryWindow: 30d
    # Each night, a drill replays the stored log of each service.
  deletionPolicy: Retain

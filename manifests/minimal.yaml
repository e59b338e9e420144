# The shortest manifest of a cluster, with three members: `kubectl apply -f minimal.yaml`, then `kubectl get seq`.
# The namespace must admit privileged pods, since members use the network of their Kubernetes node.
# Each gets a volume of the default storage class.
apiVersion: sequencer.dev/v1alpha1
kind: SequencerCluster
metadata:
  name: main
# Without spec.image, the cluster gets the image that the operator was installed with.

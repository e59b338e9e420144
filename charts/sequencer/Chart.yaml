apiVersion: v2
name: sequencer
description: Kubernetes operator for sequencer clusters and state machine services, with their resource definitions
type: application
version: 0.5.0
appVersion: 0.5.0
# The CEL rules of the resource definitions need 1.29, and the index label of pods needs 1.28.
kubeVersion: ">=1.29.0-0"

"""Clusters and services on Kubernetes, through the user's `kubectl`."""

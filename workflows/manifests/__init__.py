"""Builders of the Kubernetes and Argo manifests that `export` generates from rollout.yaml."""

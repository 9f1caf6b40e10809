"""The `verify` command: check that a GitOps repository's manifests allow a rollout without a spare machine.

The package reads the files with their line numbers, builds kustomizations, evaluates the rules and prints the findings.
"""

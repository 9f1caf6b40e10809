"""The `verify` command: check that a GitOps repository's manifests allow a rollout without a spare machine.

The package reads the files with their line numbers, builds kustomizations, evaluates the rules and prints the findings.

Its modules share these terms:

- An *applier* is an Argo CD Application, a Flux Kustomization, a HelmRelease or a plain folder that applies objects.
- A *build* is the result of rendering one source of an applier: a kustomization, a chart or a folder of files.
- A *tree* is the repository at one commit or in the working directory, with all its appliers and their objects.
- A *destination* identifies the cluster to which an applier sends its objects.
"""

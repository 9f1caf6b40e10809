"""Discovery of what applies the manifests in a GitOps repository: Argo CD Applications, Flux Kustomizations,
HelmReleases and unreferenced folders.

The code calls each of these an applier.
"""

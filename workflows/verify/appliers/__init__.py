"""Find what applies the manifests in a GitOps repository.

An *applier* is an Argo CD Application, a Flux Kustomization, a HelmRelease, or a folder that none of them refers to.
"""

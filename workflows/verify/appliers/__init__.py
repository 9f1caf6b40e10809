"""Find what applies the manifests in a GitOps repository."""

"""Find the appliers in a GitOps tree: Applications, Flux Kustomizations, HelmReleases and unreferenced folders."""

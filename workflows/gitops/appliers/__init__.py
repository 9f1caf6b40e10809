"""Find the appliers of a repository, and render the objects that each of them applies.

An *applier* is an Argo CD Application, a Flux Kustomization, a HelmRelease or a plain folder; see `model`. `discovery`
walks them from the top, and has `argocd`, `applicationsets`, `flux` or `helm_releases` render each. `pruning` predicts
what happens to an object that is no longer applied.
"""

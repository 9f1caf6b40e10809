"""Account for every file that a git range changes. A change is unread unless a module here shows otherwise.

Reading order:

- `model`: the range, a difference between two objects, and a doubt.
- `accounts`: follows each changed file to its objects, collects the doubts, and gives each file its status.
- `readers`: which changed files each Application, Kustomization, HelmRelease or folder reads.
- `appliers` and `builds`: what such an applier may do that its manifests do not show.
- `differences`: the objects that differ.
- `kinds`, `machines` and `topology`: which differences are understood.
- `consumers`: what depends on a ConfigMap, a Secret or a Flux source.
- `steering`: what an autoscaler, a runtime extension or an image automation rewrites.
- `charts`: which unrendered charts are assumed to be applications.
- `loose`, `programs` and `config_file`: the files that no applier reads.

What has not changed is a constant, and is not examined.
"""

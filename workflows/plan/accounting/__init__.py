"""Account for every file that a git range changes. A file counts as unread until its effect is known.

Reading order:

- `model`: the range, a difference between two objects, and a doubt.
- `accounts`: follows each changed file to its objects, collects the doubts, and gives each file its status.
- `readers` and `file_index`: which changed files each Application, Kustomization, HelmRelease or folder reads.
- `appliers`, `builds` and `flux_variables`: what such an applier may do that its manifests do not show.
- `differences`: the objects that differ.
- `kinds`, `machines`, `controllers` and `topology`: which differences are understood.
- `consumers`, `mentions` and `dependencies`: what depends on a ConfigMap, a Secret or a Flux source.
- `steering`: what an autoscaler, a runtime extension or an image automation rewrites.
- `charts`: which unrendered charts are assumed to be applications.
- `loose`, `programs` and `config_file`: the files that no applier reads.

Files that are the same in both commits are not examined, even if `plan` cannot render them.
"""

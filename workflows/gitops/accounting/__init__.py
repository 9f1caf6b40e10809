"""Account for every file that a git range changes. A file counts as unread until its effect is known.

Start at `model` and `accounts`, which follows each changed file to its objects and gives the file its status.

- `readers`: which changed files each applier reads. `differences`: which objects differ.
- `appliers`, `builds` and `kustomize_features`: what an applier may do that its manifests do not show.
- `kinds`, `machines` and `topology`: which differences are understood. `charts`: which charts are mere applications.
- `consumers` and `dependencies`: what depends on a ConfigMap, a Secret or a source. `steering`: what controllers edit.
- `loose`, `programs` and `config_file`: the files that no applier reads.

Files that are the same in both commits are not examined, even if `plan` cannot render them.
"""

"""Analyze a GitOps repository offline, for `verify` and `plan --git`. A run never needs this package.

Only those two commands import it, and only through two modules: `verification` checks a folder, and `range_analysis`
predicts what a git range does to machines. Start reading at either. The rest, from the bottom up:

- `repository` reads files and commits, and `kustomize`, `charts` and `appliers` render them to `objects`.
- `loading` puts the result into a `tree`, in which `clusters` looks up pools, templates and references.
- `rules` has the rules of `verify`, which yield `findings`. `edits` knows what Cluster API does with an edit.
- For the two trees of a `git_range`, `changes` finds the machines that go, `accounting` the changes of unknown effect,
  and `notices` the problems that the plan reports.
"""

"""Analyze a GitOps repository offline, for `verify` and `plan --git`. A run never needs this package.

Start at `judgement`, which has the one function that judges a commit. Only those two commands import this package, and
only through two modules that present its result: `verification` and `range_analysis`. The rest, from the bottom up:

- `repository` reads files and commits, and `kustomize`, `charts` and `appliers` render them to `objects`.
- `loading` puts the result into a `tree`, in which `clusters` looks up pools, templates and references.
- `rules` has the rules, which yield `findings`. `edits` knows what Cluster API does with an edit.
- For the two trees of a `git_range`, `changes` finds the machines that go, `accounting` the changes of unknown effect,
  and `notices` the findings that the range causes or needs.
"""

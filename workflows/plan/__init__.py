"""The `plan` command: it predicts which machines a run or a commit would replace, and whether that is possible.

For a live cluster, the module `ahead` polls it and runs the preflight checks. The result gives the order of the
machines, any warnings, and whether the run may exceed its Argo deadline.

For a git range, the module `trees` loads the manifests of both commits, and the module `files` compares them. The
result lists the machines that are replaced or deleted, the deletions that `protect: true` rejects, and the findings of
`verify` that concern the range. The package `accounting` finds the changes that cannot be evaluated.

The module `document` builds the result, which `model` defines and `-o json` prints. The module `screen` renders it for
a terminal, and `markdown` for a pull request.
"""

"""The `plan` command: it predicts which machines a run or a commit would replace, and whether that is possible.

For a live cluster, `ahead` polls it and runs the preflight checks. The result covers the order of the machines, any
warnings, and whether the run may exceed its Argo deadline.

For a git range, `trees` loads the manifests of both commits, and `files` compares them. The result covers the machines
that are replaced or deleted, the deletions that `protect: true` rejects, the findings of `verify`, and the changes that
cannot be evaluated.

`document` collects the result for `-o json`. `screen` renders it for a terminal, and `markdown` for a pull request.
"""

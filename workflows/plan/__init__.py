"""The `plan` command: it predicts which machines a run or a commit would replace, and whether that is possible.

For a live cluster, `ahead` polls it and runs the preflight checks, and `concerns` collects the notices. `hooks`,
`storage` and `undrained` add those about hooks, storage entries and applications that get no drain.
`workflows.gitops.range_analysis` analyzes a git range, and `cluster_changes` applies the result to a live cluster.

`document` builds the result, which `model` defines and `-o json` prints. `screen` renders it for a terminal, and
`markdown` for a pull request.
"""

"""The `plan` command: it predicts which machines a run or a commit would replace, and whether that is possible.

For a live cluster, `ahead` polls it and runs the preflight checks, and `concerns` collects the findings.
`workflows.gitops.range_analysis` analyzes a git range, and `cluster_changes` applies the result to a live cluster.

`course` says what happens around the replacements: `start`, `waits`, the steps left for a person, and the settings that
`hooks` and
`storage` describe.

`document` builds the result, which `model` defines and `-o json` prints. `summaries` words it, `screen` renders it for
a terminal, and `markdown` for a pull request.
"""

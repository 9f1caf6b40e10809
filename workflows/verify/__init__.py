"""The `verify` command: check that a GitOps repository's manifests allow a rollout without a spare machine.

`command` has the flags and exit codes, and `render` the output. `workflows.gitops.verification` does the work.
"""

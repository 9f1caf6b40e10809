"""Names and formats that the steps and the exported manifests share.

`naming` has the names of objects, labels and annotations, and `argo/` those of the Workflow's steps. `messages/` has
the advice in messages. `site_values` carries each cluster's settings to the pods; `canary`, `check_specs`,
`preconditions`, `storage` and `windows` each define one of them. `runs` names the kinds of run. To rename a stored
field, see `stored`. `speed` tunes the garbage collector.
`versions` has the one type for a version, and `releases` the known releases of other programs.
"""

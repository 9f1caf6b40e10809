"""The rules for a commit: pure functions that take a tree and yield findings. `rule_sets` lists them all.

Most rules loop over `tree.checked_objects`, which pairs each object with its applier. `applier.manifest` is the Argo CD
Application or Flux object, and None for a plain folder. A rule about a change also takes the earlier tree (`before`)
and its commit's name (`since`). A new rule also needs its id in `findings.RULES`. One that reads the spec of a
Cluster API object loops over `tree.readable_objects`, which leaves out the API versions that are too new.

`successors` checks versions, images and Talos configurations. `pruned` and `teardown` report the commits that prune a
pool, a Namespace, a CRD or a protection. `exported` compares the export with its config file, and `run_settings`
finds the settings with which a run would never proceed.
"""

"""`preconditions.workloads`: read what works on a Node, and compare that with the cluster after its replacement.

Start with `baseline`, which says what is expected afterwards, and `comparison`, which says what counts as a regression.
`guards.core.gate.conditions.workloads` decides what a run does about one. See docs/workloads.md.

- `pods` decides whether a pod works, and `restarts` whether it is crashing. `controllers` and `needs` parse its owner,
  and what it needs from a Node.
- `offers` compares the old and the new Node, and `demand` finds what the whole cluster needs from one.
- `node_tests` reads the results of the node test, `outages` tells whether they are steady, and `node_verdicts` whether
  they count against a successor or the cluster.
- `survey` finds what is broken in the whole cluster, `templates` what has been updated, and `surveyor` repeats both.
- `claims` finds the volumes that were on the old machine, and `messages` has the wording and the remedies.
- `reader` sends the requests, and `monitor` repeats them in the background.
"""

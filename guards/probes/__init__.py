"""Probes: the read-only checks under `preconditions` in rollout.yaml that need more than the Cluster API objects.

A probe is a function that takes a `ProbeContext` and one pool, and yields an outcome for each precondition that does
not pass. FAILED and UNKNOWN withhold permits, and SKIPPED is only reported. An *evaluation* is one call of every
enabled probe for its pools. Start with `prober`, which decides when to evaluate, and loads each probe by name.
`guards.core.gate.preconditions` has the rules that judge what is read here, and decides what an outcome blocks.

- `references`, `images` and `talos_config` examine a pool's next machine. `successor_reader` describes it for the rules
  of `guards.judge`, and `successors` applies them. `bare_metal` checks that it will get a host.
- `disruption_budgets`, `local_volumes` and `last_copies` read the workload cluster, through `workload_reads`.
- `freed_data` counts the copies again before a freed host is rebooted to be wiped.
- `dead_workers` seeks the proof that the volumes on a dead worker have other copies.
"""

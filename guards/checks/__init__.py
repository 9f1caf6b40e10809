"""Evaluate the health checks under `checks` in rollout.yaml, by querying clusters and Prometheus (docs/checks.md).

Start with `evaluator`, which passes a check to `objects`, `prometheus` or `linstor`. `monitor` repeats that in the
background, and `guards.core.gate.replacements.checks` decides whether the results block a machine's removal.

- `expression` has the CEL of an object check, and explains why it is false.
- `outcome` has the limits of one evaluation.
- `session` and `credentials` open a workload cluster read-only. The probes and the storage steps use them too.
- `heartbeats` reads the Node Leases, which show a dead machine sooner than its Ready condition does.
"""

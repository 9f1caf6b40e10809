"""The conditions that refuse, fail or suspend a run. `decide` and `preflight` give their order.

- When a run fails (G1, G2, G5): `budget`, which judges `counts`. The other ends: `timeouts`, `spec_changes`, `hooks`
- What preflight checks: `requirements`, `last_run`, `down_machines`, `scaling`, and `strategy`, which `verify` shares
- A hold that never ends: `dead_ends` fails the run, and `deadlock` pages an operator
- Deliberate waits: `waiting` pauses the timeouts, and `suspension` suspends the Workflow
- When a repair run ends: `repair`. When a run that was asked to stop does: `between_machines`
- When a run with `--replace` ends without its machine: `named_machine`
"""

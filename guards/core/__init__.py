"""The safety rules, as pure functions of the observed state: no I/O, clock, logging or randomness.

A rule reads a `Poll` (`poll`): a snapshot of the cluster (`model`) and what the run remembers (`run_state`). It returns
findings and waits (`verdict`). The folders hold the rules: start at `gate` for permits, and at `rollout` for the
outcome of a run. `stops` and `gate.preconditions` have every decision on those subjects. `advice` explains the
gate's decisions and finds the remedies, `notifications` announces them, and `wording` has the shared commands.

The other modules are the data that the rules share. The RolloutPermit stores `permits` and `replacements`. The Lease
stores `lease_state`, `request_record` and the `checkpoint` of the run state. `history` has the run events.
`rounds` has the state of the rounds, and estimates how much each machine adds to the Workflow's size.

`poll` also decides whether a machine is available, and when its in-place update is over.
"""

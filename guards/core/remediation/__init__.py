"""Decide whether a stuck machine may be rebooted or deleted. Start at `decide_remediation` in `decide`.

`ladder` chooses the action, which `objections` (IDs `R-...`) and `gate.machines.quorum` (IDs `Q-...`) can forbid.
`invariants` checks it again just before it is sent, and shares no logic with them. `proof` decides whether it has
worked, and `silence` how long a machine has been unreachable.
"""

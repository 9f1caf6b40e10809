"""What an operator can do about a rollout that does not move.

- Start at `suggest`, which adds the remedies for `failed_machines` and `manual_repairs`.
- Which runs a message offers: `other_runs` simulates them, for `repair_runs`, `retry_runs` and `replace_runs`.
- What such a run does to a stop: `stopped_pools`.
- A machine that stays although it has failed its MachineHealthCheck: `held_workers`.
- A wait that lasts too long: `overdue`, and `skipping` for `gate skip`.
- A hook that has failed: `failed_hooks`. Controllers that the gate does not hold: `pause_commands`.
"""

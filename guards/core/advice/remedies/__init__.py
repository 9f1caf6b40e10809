"""What an operator can do about a rollout that does not move.

- Start at `suggest`, which adds the remedies for `failed_machines`, `manual_repairs` and `etcd_members`.
- Which runs a message offers: `replace_runs` for one machine, `repair_runs` for those that need no word, and
  `retry_runs` for a successor that does not work. `other_runs` simulates them, after their `preparations`.
- What such a run does to a stop: `stopped_pools`.
- A machine that stays although it has failed its MachineHealthCheck: `held_workers`.
- A wait that lasts too long: `overdue`, and `skipping` for `gate skip`.
- A hook that has failed: `failed_hooks`. Controllers that the gate does not hold: `pause_commands`.
"""

"""What the backstop announces between runs. `guards.core.requests.reminders` decides when a notice is due.

Start at `notices`, which adds `machine_problems`, `stop_notices` after a stop, and `blocked_sync` under Argo CD.
`open_gates` reminds of an override that never expires, and `expiries` warns of credentials that do.
`health_checks` announces the machines that stay although they have failed their MachineHealthCheck.
"""

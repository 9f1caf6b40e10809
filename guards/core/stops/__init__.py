"""Every decision about a *stop*: a person's order that no machine goes until a person starts a run again.

The Lease stores it in the `RequestRecord`, as `stop` (what is still stopped) and `stopped_at` (when it last began).

- What begins a stop: `beginning`. The `stop` command does, and so does ending a run with Argo's buttons.
- Why a lost Lease counts as one: `lost_lease`.
- What it holds: `pools`.
- Which runs it refuses, and which must leave its pools alone: `runs`.
- What ends it: `ending`. Only a person's ordinary run does, for the pools that it covers, once it has passed preflight.

To find why a stop has ended, look for the first such run that was created after `stopped_at`. The record's `request`
names only the latest run, and the backstop clears it once nothing is left to do. `ending` says when a run also ends the
stop of other pools. If `stopped_at` is missing, no stop was ever recorded in this Lease.

The I/O is elsewhere. `guards.kube.argo.shutdowns` reads from a Workflow whether and when a person has ended it,
`guards.runner.requests` and `guards.steps.preflight` store the result, and `workflows.status.stop` is the command.

A run that is *stopping* is another matter: it finishes its machine and ends (`rollout.rules.between_machines`). A
failure is no stop either (`rollout.rules.last_run`).
"""

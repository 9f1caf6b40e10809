"""The notices of `status`, `explain` and `plan`: one module for each kind of problem.

Start with `NOTICE_SOURCES` in `collect`, which lists them in order. Add a new source there.
`repetitions` then drops what another notice already says.

- Why a machine does not go: `holds` for the gate and deadlocks, `idle` without a run, `machines` for its state.
- Why a run does not go on: `failures`, `runs`, `stopped` and `suspended`. When a retry is offered: `retries`.
- What is at risk: `gate`, `quorum`, `storage` and expiring `certificates`.
"""

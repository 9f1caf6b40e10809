"""The sources of findings for `status`, `explain` and `plan`: one module for each subject.

Start with `workflows.live.diagnosis`, which asks them in order. Add a new source there. A source takes the findings of
the rules as they are, and adds their level and impact. It words only what no run can see, such as a missing run.

- Why a machine does not go: `holds` for the gate and deadlocks, `idle` without a run, `machines` for its state.
- Why a run does not go on: `obstacles`, `failures`, `runs`, `stopped` and `suspended`. When a retry is offered:
  `retries`.
- What is at risk: `gate`, `storage` and expiring `certificates`. Everything else: `remarks`.
"""

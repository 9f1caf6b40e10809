"""Read a cluster's live state, and describe it for `status`, `plan`, `doctor` and the other commands.

Start with `polling`, which reads the cluster, its Lease and its runs into a `Situation`. A command gets its reader from
`reader`. `notices/` derives from a Situation what the operator must know, and `output/` turns both into the JSON and
the text of `status`. A notice (class `Insight`) is one error, warning or note, with the commands to run.

- Whether a failure is still shown: `last_failure`. The advised `submit` command, and whether it would work: `next_run`.
- What a removal waits for: `known_waits`. Whether a machine is slow, and the time left: `progress`.
- Whether the gate is in effect: `mode`, `gate` and `gaps`. Many clusters with few requests: `batching`.
"""

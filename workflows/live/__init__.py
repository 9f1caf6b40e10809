"""Read a cluster's live state, and describe it for `status`, `plan`, `doctor` and the other commands.

Start with `polling`, which reads the cluster, its Lease and its runs into a `Situation`. A command gets its reader from
`reader`. `diagnosis` collects the findings of a Situation from the sources in `notices/`, and `output/` turns both into
the JSON and the text of `status`. A *notice* is a finding that a command prints, as an error, a warning or a note.

- Whether a failure is still shown: `last_failure`. The advised `submit` command, and whether it would work: `next_run`.
- What a removal waits for: `known_waits`. Whether a machine is slow, and the time left: `progress`.
- Whether the gate is in effect: `mode`, `gate` and `gaps`. Many clusters with few requests: `batching`.
"""

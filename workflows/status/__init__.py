"""The commands that inspect and control a cluster's rollout: `status`, `watch`, `explain`, `runs` and `stop`.

Start with `command`. They all read the cluster through `workflows.live`, which also has the diagnosis and the screen.

- `watch`: `watching` is the entry point, `show` has the loop, and `progress_log` the output without a terminal.
- `explain`: `explain` chooses the advice, `rollout_state` describes the rollout, and `advice_text` lays both out.
- `status --all`: `fleet`.
"""

"""Turn a poll into status messages, log lines and events.

- How a run starts and a step ends: `status`, and `named_machine` for `--replace`.
- What a poll logs: `log_lines` and `machine_events`. For something that does not affect the run, add to `remarks`.
"""

"""Turn a poll into status messages, log lines, events and notifications.

- How a run starts and a step ends: `status`, and `named_machine` for `--replace`.
- What a notification is: `notifications`. Which ones a poll gives rise to: `active_run`, and `stop_pages` for a stop.
- What a poll logs: `log_lines` and `machine_events`. For something that does not affect the run, add to `remarks`.
- A run that is too large, or outlasts its deadline: `forecast`.
"""

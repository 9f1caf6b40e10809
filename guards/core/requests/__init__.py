"""Decisions between runs: whether anybody has asked for a run, and what the backstop starts or announces.

Read `guards.core.request_record` first. `admission` declines a repeated event, and `limits` tells a run what it may
take. A triggered run needs a reason to take `workers`, and takes no `left_pools`. The backstop starts runs for
`lost_events`, as a `continuation` and for `rotations`, and sends its notifications when
`reminders` finds them due. `next_start` predicts for an advised run whether it starts by itself. Nothing does for a
change that is older than the `baseline`.
"""

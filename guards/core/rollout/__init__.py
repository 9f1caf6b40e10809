"""Decide whether a run may start, continues, is complete or fails. Nothing here does I/O.

At each poll, `advance` updates the run state with `tracking/`, and `decide` applies `rules/` to it. Start there.

- Whether a run starts: `preflight`, and `preflight_waits` if it polls again first
- When hooks run: `rounds`. What they receive: `hook_calls`
- When the run's own drain begins, ends and fails: `draining`
- When a suspended run continues: `standby`
- The public guards, which have only one poll: `moment`
- Log lines and status messages: `messages/`
"""

from collections.abc import Callable, Iterator

from guards.core.poll import Poll
from guards.core.verdict import Finding

Rule = Callable[[Poll], Iterator[Finding]]
"""The type of a rollout rule: a function that yields blocking or informational findings for a poll."""

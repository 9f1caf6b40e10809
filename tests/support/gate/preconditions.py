"""Add precondition results to a poll, and ask what the gate then permits."""

from dataclasses import replace

from guards.core.gate.plan import wanted
from guards.core.outcomes import Probed
from guards.core.poll import Poll
from guards.parameters import Scope


def with_results(poll: Poll, results: Probed) -> Poll:
    return replace(poll, snapshot=replace(poll.snapshot, probed=results))


def permitted(poll: Poll) -> list[str]:
    return [each.name for each in wanted(poll, Scope.WORKERS)]

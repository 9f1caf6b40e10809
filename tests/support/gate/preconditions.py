"""Add precondition results to a poll, and ask what the gate then permits."""

from dataclasses import replace

from guards.core.gate.plan import permits_to_grant
from guards.core.outcomes import ProbeResults
from guards.core.poll import Poll
from guards.parameters import Scope


def with_results(poll: Poll, results: ProbeResults) -> Poll:
    return replace(poll, snapshot=replace(poll.snapshot, probe_results=results))


def permitted(poll: Poll) -> list[str]:
    return [each.name for each in permits_to_grant(poll, Scope.WORKERS)]

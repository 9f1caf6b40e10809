"""Helpers that feed a sequence of snapshots through the production `build_poll` and `decide` functions."""

from collections.abc import Iterable

from guards.core.model import Snapshot
from guards.core.rollout.advance import build_poll
from guards.core.rollout.decide import decide
from guards.core.run_state import RunState
from guards.core.verdict import Verdict
from guards.parameters import Parameters, Scope


def watch(snapshots: Iterable[Snapshot], parameters: Parameters, scope: Scope) -> list[Verdict]:
    """Return the verdict of each poll, up to and including the one that ends the step."""
    verdicts: list[Verdict] = []
    run_state: RunState | None = None
    for snapshot in snapshots:
        poll = build_poll(run_state or RunState(started_at=snapshot.taken_at), snapshot, parameters)
        run_state = poll.run_state
        verdicts.append(decide(poll, scope))
        if verdicts[-1].exit is not None:
            break
    return verdicts


def last(snapshots: Iterable[Snapshot], parameters: Parameters, scope: Scope) -> Verdict:
    return watch(snapshots, parameters, scope)[-1]


def rules(verdict: Verdict) -> set[str]:
    """Return the rule ids named in the verdict's status message and findings."""
    named = {finding.rule for finding in verdict.findings}
    return named | {part.split("]")[0] for part in verdict.message.split("[")[1:]}

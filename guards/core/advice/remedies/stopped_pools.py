"""Keep advice for another problem from ending a stop unnoticed.

Any ordinary run of a person ends the stop of its pools, whatever it was started for. So a remedy that starts one says
what else it rolls out. A repair and a retry keep the stop, but their successors get the pool's current spec.
"""

from collections.abc import Iterable
from dataclasses import replace

from guards.core.model import Pool
from guards.core.poll import Poll
from guards.core.stops.pools import pools_held_by_stop
from guards.core.verdict import Finding
from guards.core.wording.phrases import join_truncated
from guards.parameters import Scope
from guards.shared.messages.advised_runs import AdvisedRun
from guards.shared.messages.remedies import Purpose, Remedy
from guards.shared.runs import RunKind

SUCCESSOR_SPEC_TEXT = "the pool's current spec, with the stopped change unless that was reverted"


def stop_outlasts_commit(poll: Poll, remedy: Remedy | None = None) -> bool:
    """Return whether a commit to the control plane would stay held, by a stop that exists or that `remedy` makes."""
    workflow = poll.run_state.workflow
    is_advised = remedy is not None and any(step.stops_the_run for step in remedy.first)
    return workflow.is_stopping or is_advised or Scope.CONTROL_PLANE in workflow.recorded_stop.scopes


def successor_note(poll: Poll, pool: Pool) -> str:
    """Return what a repair or a retry adds to its text if the pool is stopped, or ""."""
    return f" (the successor gets {SUCCESSOR_SPEC_TEXT})" if pool in pools_held_by_stop(poll) else ""


def without_ordinary_run(poll: Poll, finding: Finding) -> Finding:
    """Return the finding without the remedies that do nothing but start a run which would end the stop."""
    kept = [remedy for remedy in finding.remedies if not (remedy.only_starts_a_run and _ordinary_run_of(remedy))]
    return replace(finding, remedies=tuple(kept))


def pools_released_by(poll: Poll, remedy: Remedy) -> list[Pool]:
    """Return the stopped pools that the remedy's run would roll out."""
    run = _ordinary_run_of(remedy)
    if run is None:
        return []
    parameters = poll.parameters.with_scope(Scope(run.scope or Scope.ALL), run.pools)
    return [pool for pool in pools_held_by_stop(poll) if pool.is_covered_by(parameters)]


def _ordinary_run_of(remedy: Remedy) -> AdvisedRun | None:
    return remedy.run if remedy.run and remedy.run.kind is RunKind.ORDINARY else None


def with_stop_warnings(poll: Poll, remedies: Iterable[Remedy]) -> tuple[Remedy, ...]:
    """Return the remedies, each with the stopped pools that it releases now. A stored one can name an earlier stop."""
    warned = []
    for remedy in remedies:
        released = [] if remedy.purpose is Purpose.CONTINUE else pools_released_by(poll, remedy)
        warned.append(replace(remedy, released_pools_text=join_truncated(map(str, released))))
    return tuple(warned)

"""Keep advice for another problem from ending a stop unnoticed.

Any ordinary run of a person ends the stop of its pools, whatever it was started for. So a remedy that starts one says
what else it rolls out. A repair and a retry keep the stop, but their successors get the pool's current spec.
"""

from collections.abc import Iterable
from dataclasses import replace

from guards.core.model import Pool
from guards.core.poll import Poll
from guards.core.stops.pools import pools_held_by_stop
from guards.core.undone import CONTINUE_ROLLOUT_TEXT
from guards.core.verdict import Finding
from guards.core.wording import commands
from guards.core.wording.phrases import join_truncated
from guards.parameters import Scope
from guards.shared.messages.remedies import Remedy

SUCCESSOR_SPEC_TEXT = "the pool's current spec, with the stopped change unless that was reverted"
_ENDS_THE_STOP = ", which ends the stop and rolls out "


def stop_outlasts_commit(poll: Poll, remedy: Remedy | None = None) -> bool:
    """Return whether a commit to the control plane would stay held, by a stop that exists or that `remedy` makes."""
    workflow = poll.run_state.workflow
    is_advised = remedy is not None and commands.cli(poll, "stop") in remedy.commands
    return workflow.is_stopping or is_advised or Scope.CONTROL_PLANE in workflow.recorded_stop.scopes


def successor_note(poll: Poll, pool: Pool) -> str:
    """Return what a repair or a retry adds to its text if the pool is stopped, or ""."""
    return f" (the successor gets {SUCCESSOR_SPEC_TEXT})" if pool in pools_held_by_stop(poll) else ""


def without_ordinary_run(poll: Poll, finding: Finding) -> Finding:
    """Return the finding without the remedies that do nothing but start a run which would end the stop."""
    kept = [
        remedy
        for remedy in finding.remedies
        if not (remedy.only_starts_a_run and commands.ordinary_run_of(poll, remedy.command))
    ]
    return replace(finding, remedies=tuple(kept))


def pools_released_by(poll: Poll, remedy: Remedy) -> list[Pool]:
    """Return the stopped pools that the remedy's run would roll out."""
    run = commands.ordinary_run_of(poll, remedy.command)
    return [pool for pool in pools_held_by_stop(poll) if run and pool.is_covered_by(run)]


def with_stop_warnings(poll: Poll, remedies: Iterable[Remedy]) -> tuple[Remedy, ...]:
    """Return the remedies, with each that would end a stop naming the pools that it releases."""
    worded = []
    for remedy in remedies:
        released = [str(pool) for pool in pools_released_by(poll, remedy)]
        text, _, _ = remedy.text.partition(_ENDS_THE_STOP)  # a stored remedy can name an earlier stop
        if released and not text.endswith(CONTINUE_ROLLOUT_TEXT):
            text += _ENDS_THE_STOP + join_truncated(released)
        worded.append(replace(remedy, text=text))
    return tuple(worded)

"""The warning for a rollout that may exceed the run's Argo deadline."""

from collections.abc import Iterator
from datetime import timedelta

from guards.core.rollout.tracking.completion import outdated
from guards.shared.durations import format_duration
from workflows.live.gate import is_gated
from workflows.live.insight import Insight, Level
from workflows.live.progress import time_left
from workflows.live.screen import about
from workflows.plan.ahead import Ahead

PER_MACHINE = timedelta(minutes=30)
"""The time assumed for a bare-metal machine while no run has measured it."""


def past_the_deadline(ahead: Ahead) -> Iterator[Insight]:
    snapshot, run = ahead.poll.snapshot, ahead.now.live
    left = time_left(ahead.poll, ahead.now.usual)
    needed = left.time if left else _assumed(ahead)
    used = snapshot.server_time - run.began_at if run and run.began_at else timedelta(0)
    if run and (own := ahead.now.ledger.progress) and ahead.now.ledger.progress_run == run.uid:
        used -= own.waited + (snapshot.taken_at - (own.waiting_since or snapshot.taken_at))
    if not needed or used + needed <= ahead.deadline:
        return
    basis = "" if left else f" at an assumed {format_duration(PER_MACHINE)} per machine"
    rest = "stops until you submit another run" if is_gated(snapshot) else "continues unsupervised"
    yield Insight(
        level=Level.WARNING,
        what=f"The rollout takes {about(used + needed)}{basis}; a run's deadline is {format_duration(ahead.deadline)}",
        impact=f"Argo then fails the run, and the rollout {rest}. Raise argo.deadline in rollout.yaml, export and "
        "sync before the run starts.",
    )


def _assumed(ahead: Ahead) -> timedelta:
    """Estimate the rollout's duration, assuming a fixed time (PER_MACHINE) for each outdated machine.

    Pools roll out one after another if they are gated, otherwise in parallel.
    """
    snapshot = ahead.poll.snapshot
    counts = [len(outdated(snapshot, pool)) for pool in ahead.poll.pools]
    return PER_MACHINE * (sum(counts) if is_gated(snapshot) else max(counts, default=0))

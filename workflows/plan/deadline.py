"""The warnings for a rollout that may exceed a run's deadline, or the size of its Workflow."""

from collections.abc import Iterator

from workflows.live.insight import Insight
from workflows.live.run_limits import run_limits
from workflows.plan.ahead import Ahead


def past_the_deadline(ahead: Ahead) -> Iterator[Insight]:
    return run_limits(ahead.now, ahead.deadline)

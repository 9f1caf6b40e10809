"""Whether the run's rounds are calling hooks."""

from guards.core.gate.conditions.hooks import run_of
from guards.core.poll import Poll
from guards.core.rounds import Round


def calling_rounds(poll: Poll) -> list[Round]:
    """Return the unfinished rounds that are at a stage with hooks."""
    return [each for each in poll.run_state.rounds if each.stage.runs_hooks and not each.finished]


def is_in_hooks(poll: Poll) -> bool:
    """Return whether the Workflow has been asked to run hooks, and they are not known to have finished."""
    return bool(calling_rounds(poll))


def has_running_hooks(poll: Poll) -> bool:
    """Return whether any hooks that a round has requested have not finished."""
    return any(run_of(poll, each.machine, phase) is None for each in calling_rounds(poll) for phase in each.calls)

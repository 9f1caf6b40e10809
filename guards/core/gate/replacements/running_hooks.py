"""Whether the run's rounds are calling hooks."""

from guards.core.gate.replacements.hooks import find_hook_run
from guards.core.poll import Poll
from guards.core.rounds import Round


def rounds_in_hook_stage(poll: Poll) -> list[Round]:
    """Return the unfinished rounds that are at a stage with hooks."""
    return [round_ for round_ in poll.run_state.hooks.rounds if round_.stage.runs_hooks and not round_.is_finished]


def is_in_hook_stage(poll: Poll) -> bool:
    """Return whether the Workflow has been asked to run hooks, and they are not known to have finished."""
    return bool(rounds_in_hook_stage(poll))


def has_running_hooks(poll: Poll) -> bool:
    """Return whether any hooks that a round has requested have not finished."""
    for round_ in rounds_in_hook_stage(poll):
        if any(find_hook_run(poll, round_.machine_name, phase) is None for phase in round_.hook_calls):
            return True
    return False

"""End a run that an operator has asked to stop after the current machine.

Such a run grants no further permit. It keeps running until the open replacements are complete, including their hooks.
"""

from guards.core.gate import commands
from guards.core.gate.machines.accounting import usable_permits
from guards.core.gate.machines.prediction import predict_removals
from guards.core.gate.replacements.records import awaits_control_plane, open_replacements
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from guards.core.rollout.tracking.running_hooks import has_running_hooks
from guards.core.undone import CONTINUE_ROLLOUT_TEXT, describe_unused_preparations
from guards.core.verdict import Finding
from guards.core.wording import join_truncated
from guards.shared.messages.remedies import new_run_remedy


def replacements_to_finish(poll: Poll) -> list[Replacement]:
    """Return the open replacements that can complete without the removal of another machine."""
    return [record for record in open_replacements(poll) if not awaits_control_plane(poll, record)]


def completed_stop_finding(poll: Poll) -> Finding | None:
    """Return the finding that ends the run once the current machine is finished.

    Return None until then. The result is also None if no machine is left to replace, so that the run succeeds.
    """
    if replacements_to_finish(poll) or usable_permits(poll) or has_running_hooks(poll):
        return None

    unfinished_pools = [pool.name for pool in poll.pools if predict_removals(poll, pool)]
    if not unfinished_pools:
        return None

    gist = f"the run was stopped between two machines, so the rollout of {join_truncated(unfinished_pools)} stays held"
    text = "; ".join((gist, *describe_unused_preparations(poll.run_state.preparations)))
    continue_rollout = new_run_remedy(commands.submit(poll), text=CONTINUE_ROLLOUT_TEXT)
    return Finding("stopped", text, remedies=(continue_rollout,), gist=gist)

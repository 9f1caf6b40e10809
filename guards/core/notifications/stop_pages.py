"""Decide whether the notification of a stop pages anybody.

A person has chosen the stop, often as one step of a recipe. So it pages only if it leaves something that cannot wait.
"""

from guards.core.advice.diagnoses.new_machines import is_starting
from guards.core.gate.replacements.records import open_replacements
from guards.core.poll import Poll, find_unavailable_machines
from guards.core.replacements import Cause
from guards.core.rollout.rules.between_machines import MADE_WAY_KEY, has_failed_to_start, only_waits
from guards.core.rollout.rules.outlook import has_work_left
from guards.core.rollout.tracking.connectivity import is_cluster_unreachable
from guards.core.rounds import WORKFLOW_FULL_KEY
from guards.core.verdict import Result, collect_remedies
from guards.exits import Exit
from guards.parameters import AutomaticRuns
from guards.shared.messages.remedies import Start

_WITHOUT_BACKSTOP = (AutomaticRuns.UNKNOWN, AutomaticRuns.NONE, AutomaticRuns.TRIGGER)


def is_quiet_stop(poll: Poll | None, result: Result) -> bool:
    """Return whether the run has ended as a person asked, and has left no machine half replaced."""
    if not result.causes or result.commands:
        return False  # the commands pause a rollout that goes on without the run
    if result.causes[0].key == MADE_WAY_KEY or _is_taken_over(result):
        return True
    if poll is None or not (result.is_stop and poll.parameters.enforce):
        return False
    is_watched = poll.parameters.automatic_runs not in _WITHOUT_BACKSTOP and has_work_left(poll)
    if is_watched and _is_only_growing(poll):
        return True
    for record in open_replacements(poll):
        is_settled = record.successor_was_ready or record.is_scale_down or has_failed_to_start(poll, record)
        if not (is_settled and only_waits(poll, record)):
            return False
    # Whoever stops a run this moment is attending to the cluster, as before a repair. Later, nobody may be.
    # The backstop then pages for a machine that stays down. Without work left, the stop is no step of a repair.
    return (result.exit is Exit.INTERRUPTED and is_watched) or is_whole_but_for_maintenance(poll)


def _is_only_growing(poll: Poll) -> bool:
    """Return whether no run has removed a machine, and each unavailable machine is a new one, as after a scale-up."""
    has_removed = any(record.cause is not Cause.INFERRED for record in open_replacements(poll))
    if has_removed or is_cluster_unreachable(poll.snapshot):
        return False
    unavailable = find_unavailable_machines(poll.snapshot)
    return bool(unavailable) and all(is_starting(poll, machine) for machine in unavailable)


def _is_taken_over(result: Result) -> bool:
    """Return whether the run has only left a later commit to a run that starts by itself."""
    cause, *others = result.causes
    if cause.rule != "new-run" or cause.key == WORKFLOW_FULL_KEY or any(each.rule for each in others):
        return False
    return any(remedy.start is Start.AUTOMATIC for remedy in collect_remedies(result.causes))


def is_whole_but_for_maintenance(poll: Poll) -> bool:
    """Return whether each pool has its machines, and each of those is available or marked for maintenance."""
    snapshot = poll.snapshot
    if is_cluster_unreachable(snapshot):
        return False
    if not all(machine.maintenance_annotations for machine in find_unavailable_machines(snapshot)):
        return False
    return all(len(snapshot.machines_in_pool(pool)) >= pool.replicas for pool in snapshot.pools)

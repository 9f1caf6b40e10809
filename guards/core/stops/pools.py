"""Decide which pools a stop holds. It applies to a pool at any spec, and also to one that is added later.

Stopped pools that are up to date hold nothing back: only a control plane with machines to remove keeps the workers
waiting.
"""

from guards.core.gate.machines.health import is_due
from guards.core.gate.machines.outdated import is_outdated, outdated_machines_in
from guards.core.gate.machines.pending import find_pending_rollout
from guards.core.gate.machines.prediction import predict_removals
from guards.core.gate.replacements.records import open_replacements
from guards.core.model import Pool, Snapshot
from guards.core.poll import Poll
from guards.core.request_record import RequestRecord
from guards.core.stops.lost_lease import LOSS_TEXT
from guards.core.wording.phrases import join_truncated
from guards.parameters import Scope
from guards.shared.canary import pool_key


def stopped_pools(record: RequestRecord, snapshot: Snapshot) -> list[Pool]:
    """Return the pools that are stopped now, whether or not they have machines to replace."""
    return [pool for pool in snapshot.pools if record.stop.holds(pool)]


def stopped_pools_with_work(poll: Poll, record: RequestRecord) -> list[Pool]:
    """Return the stopped pools that have a machine to remove or an open replacement."""
    return [pool for pool in stopped_pools(record, poll.snapshot) if _has_work(poll, pool)]


def pools_held_by_stop(poll: Poll) -> list[Pool]:
    """Return the stopped pools that a person's ordinary run would take machines from."""
    if not poll.parameters.enforce:
        return []
    workflow = poll.run_state.workflow
    stopped = [pool for pool in poll.snapshot.pools if workflow.is_stopping or workflow.recorded_stop.holds(pool)]
    return [pool for pool in stopped if predict_removals(poll, pool)]


def is_all_work_stopped(poll: Poll, record: RequestRecord) -> bool:
    """Return whether a stop holds work, and leaves none to a run of the trigger or the backstop."""
    held = stopped_pools_with_work(poll, record)
    if any(pool.scope is Scope.CONTROL_PLANE and _has_removals(poll, pool) for pool in held):
        return True
    return bool(held) and not _other_pools_with_work(poll, record)


def has_lasting_effect(poll: Poll, record: RequestRecord) -> bool:
    """Return whether a stop keeps machines from being replaced, now or after the next commit."""
    return poll.parameters.enforce and bool(stopped_pools(record, poll.snapshot))


def describe_stop(poll: Poll, record: RequestRecord) -> str:
    """Say which pools the stop holds, and which wait for those. Return "" if it holds none."""
    held = [str(pool) for pool in stopped_pools_with_work(poll, record)]
    if not held:
        return ""
    text = f"the rollout of {join_truncated(held)} was stopped{format_stop_time(record)}"
    if record.stop.is_for_lost_lease:
        text = f"{LOSS_TEXT}, so the rollout of {join_truncated(held)} counts as stopped"
    waiting = [str(pool) for pool in _other_pools_with_work(poll, record)]
    if waiting and is_all_work_stopped(poll, record):
        text += f"; {join_truncated(waiting)} must wait for the control plane"
    return text


def is_at_rest(poll: Poll, pool: Pool) -> bool:
    """Return whether nothing is outdated, pending or paused in the pool. A pause can hide an outdated machine."""
    if find_pending_rollout(poll.snapshot, pool) or _has_work(poll, pool):
        return False
    machines = poll.snapshot.machines_in_pool(pool)
    return not any(each.paused or each.in_place_update_message or is_due(each) for each in machines)


def _other_pools_with_work(poll: Poll, record: RequestRecord) -> list[Pool]:
    """Return the pools that are not stopped and may have work. A controller may not have seen a new spec yet."""
    stopped = stopped_pools(record, poll.snapshot)
    others = [pool for pool in poll.snapshot.pools if pool not in stopped]
    return [pool for pool in others if is_outdated(poll.snapshot, pool) or _has_work(poll, pool)]


def _has_removals(poll: Poll, pool: Pool) -> bool:
    """Ask what the controller wants, because the plan of a repair or of `--replace` leaves most of that out."""
    needs_permit = poll.parameters.enforce and bool(predict_removals(poll, pool))
    return needs_permit or bool(outdated_machines_in(poll.snapshot, pool))


def _has_work(poll: Poll, pool: Pool) -> bool:
    replacing = {record.pool_key for record in open_replacements(poll) if record.removal_started_at}
    return _has_removals(poll, pool) or pool_key(pool.scope, pool.name) in replacing


def format_stop_time(record: RequestRecord, preposition: str = "at") -> str:
    """Return the words that date the latest stop, with a leading space, or "" if its time is unknown."""
    return f" {preposition} {record.stopped_at:%Y-%m-%d %H:%M} UTC" if record.stopped_at else ""

"""Record ("pin") each pool's generation, replicas and strategy when a run first sees it, and keep that record current.

Later polls compare the pool with its `PinnedPool` to notice a change of the spec, and to tell whether the pool takes
part in the rollout. The pin also follows a scale-up: after scaling from 3 to 5, two replicas are unfilled until their
machines are Ready, and so do not count as lost by the rollout.
"""

from collections.abc import Mapping
from dataclasses import replace

from guards.core.gate.machines.named import named_pool
from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.machines.outdated import is_outdated
from guards.core.model import Machine, Pool, Snapshot
from guards.core.observations import PinnedPool
from guards.core.poll import Poll, is_recently_created
from guards.core.run_state import RunState
from guards.parameters import Scope
from guards.shared.runs import RunKind


def is_replacing(poll: Poll, pool: Pool) -> bool:
    """Return whether the pool has machines to replace, or had some earlier in this run."""
    if poll.parameters.kind is RunKind.REPLACE:
        return pool == named_pool(poll)
    if poll.parameters.serves_health_check:
        return False
    pool_pin = poll.run_state.pinned_pools.get(pool.uid)
    was_replacing = pool_pin is not None and not pool_pin.is_idle
    return _has_old_machines(poll.snapshot, pool) or was_replacing


def is_pool_outside_rollout(poll: Poll, pool_pin: PinnedPool) -> bool:
    """Return whether the pool takes no part in the rollout, and so may change its replicas or strategy during the run.

    A pool takes no part if it has had no machines to replace. For the control plane, this holds only once a worker pool
    has had machines to replace.
    """
    if not pool_pin.is_idle:
        return False
    if pool_pin.scope is Scope.WORKERS:
        return True
    return any(not other.is_idle for other in poll.run_state.pinned_pools.values())


def count_filled_replicas(pool_pin: PinnedPool) -> int:
    """Return the replicas without a scale-up's unfilled ones: 3 after scaling from 3 to 5, then 4 once one is Ready."""
    return pool_pin.replicas - pool_pin.unfilled_replicas


def _has_old_machines(snapshot: Snapshot, pool: Pool) -> bool:
    machines = snapshot.machines_in_pool(pool)
    if not machines:
        return False
    # `is_outdated` ignores outdated machines that are already being deleted.
    return is_outdated(snapshot, pool) or any(machine.outdated_reasons for machine in machines)


def note_pinned_pools(poll: Poll) -> RunState:
    """Pin each newly seen pool, and update the others. Call `note_milestones` first: it notes what has been Ready."""
    previous_pins = poll.run_state.pinned_pools
    is_any_replacing = any(is_replacing(poll, pool) for pool in poll.snapshot.pools)
    pins = _required_pins(previous_pins, is_any_replacing=is_any_replacing)
    for pool in poll.snapshot.pools:
        if pool.uid in previous_pins:
            pins[pool.uid] = _updated_pin(poll, pool, previous_pins[pool.uid])
        else:
            pins[pool.uid] = _first_pin(poll, pool, is_any_replacing=is_any_replacing)
    return replace(poll.run_state, pinned_pools=pins)


def _required_pins(pins: Mapping[str, PinnedPool], *, is_any_replacing: bool) -> dict[str, PinnedPool]:
    """Return the pins that stay even if their pool is deleted, which then fails the run."""
    if not is_any_replacing:
        return dict(pins)
    # Deleting an idle worker pool during another pool's rollout is harmless.
    return {uid: pin for uid, pin in pins.items() if pin.scope is Scope.CONTROL_PLANE or not pin.is_idle}


def _first_pin(poll: Poll, pool: Pool, *, is_any_replacing: bool) -> PinnedPool:
    """If the pool is short of machines, it may be scaling up or replacing a machine.

    The run assumes a replacement if it was started to roll out this pool.
    """
    is_first_poll = not poll.run_state.pinned_pools
    is_idle = not is_replacing(poll, pool)
    may_be_reason_for_run = is_first_poll and poll.covers(pool) and not is_any_replacing
    may_be_scaling_up = is_idle and not may_be_reason_for_run
    unfilled_replicas = _count_unfilled_replicas(poll, pool)
    return replace(
        create_pinned_pool(pool),
        is_idle=is_idle,
        template_fingerprint=pool.template_fingerprint if is_first_poll and poll.parameters.enforce else "",
        unfilled_replicas=unfilled_replicas if may_be_scaling_up else 0,
    )


def create_pinned_pool(pool: Pool) -> PinnedPool:
    """Return a new pin, which assumes that the pool is rolling out and is not scaling up."""
    return PinnedPool(
        kind=pool.kind,
        name=pool.name,
        scope=pool.scope,
        generation=pool.generation,
        replicas=pool.replicas,
        strategy=pool.strategy,
    )


def _count_unfilled_replicas(poll: Poll, pool: Pool) -> int:
    """Count the replicas of a newly seen pool that a scale-up may still be filling."""
    # A machine that has been Ready, or is too old to be starting, is not part of a scale-up in progress.
    machines = poll.snapshot.machines_in_pool(pool)
    established_count = sum(_was_ready(machine, poll) or not is_recently_created(machine, poll) for machine in machines)

    if pool.scope is not Scope.WORKERS and not established_count:
        return 0  # a worker pool can scale up from zero, but a control plane cannot
    return max(0, pool.replicas - established_count)


def _updated_pin(poll: Poll, pool: Pool, pool_pin: PinnedPool) -> PinnedPool:
    """Return the pin with the progress of a scale-up, and with those spec changes that do not end the run."""
    machines = exclude_deleting(poll.snapshot.machines_in_pool(pool))
    ready_count = sum(_was_ready(machine, poll) for machine in machines)
    # A replica stays filled when its machine is removed. Only a scale-down lowers the count.
    highest_count = max(count_filled_replicas(pool_pin), ready_count)
    filled_replicas = min(pool.replicas, highest_count)

    accepted = _accept_spec_changes(poll, pool, pool_pin)
    unfilled_replicas = accepted.replicas - filled_replicas
    return replace(accepted, is_idle=not is_replacing(poll, pool), unfilled_replicas=unfilled_replicas)


def _accept_spec_changes(poll: Poll, pool: Pool, pool_pin: PinnedPool) -> PinnedPool:
    """Copy the settings that may change into the pin. Only a difference from the pin ends the run."""
    if is_pool_outside_rollout(poll, pool_pin):
        return replace(pool_pin, replicas=pool.replicas, strategy=pool.strategy)
    if poll.parameters.enforce or not poll.covers(pool):
        return replace(pool_pin, replicas=pool.replicas)
    return pool_pin


def _was_ready(machine: Machine, poll: Poll) -> bool:
    return poll.run_state.progress.milestones[machine.uid].was_ready

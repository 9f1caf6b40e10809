"""Find the spare workers, which use no unavailability budget because their pool is complete without them.

An example is the fourth Machine of a rolling pool of three, while it waits for a host.
"""

from guards.core.gate.machines.health import never_had_a_node
from guards.core.model import Machine
from guards.core.poll import Poll, is_ready, is_recently_created
from guards.core.rollout.tracking.pools import is_replacing
from guards.parameters import Scope


def spare_worker_uids(poll: Poll) -> frozenset[str]:
    """Return the UIDs of the extra workers that have no host yet or are still starting. Empty in watch mode.

    A pool has extra workers if it has more Machines than `replicas` during a rollout.
    """
    return poll.memoize(_spare_worker_uids) if poll.parameters.enforce else frozenset()


def _spare_worker_uids(poll: Poll) -> frozenset[str]:
    uids: set[str] = set()
    for pool in poll.snapshot.pools_in_scope(Scope.WORKERS):
        machines = poll.snapshot.machines_in_pool(pool)
        surplus = len(machines) - pool.replicas
        if surplus > 0 and (is_replacing(poll, pool) or pool.manual_delete_count):
            hostless = [machine.uid for machine in machines if never_had_a_node(machine)]
            hosted = [machine for machine in machines if machine.uid not in hostless]
            starting = [machine.uid for machine in hosted if _is_starting(machine, poll)]
            uids.update((hostless + starting)[:surplus])
    return frozenset(uids)


def _is_starting(machine: Machine, poll: Poll) -> bool:
    if machine.outdated_reasons or machine.deleting_since or is_ready(machine):
        return False
    if machine.node_name and _was_ready(machine, poll):
        return False  # it has started, and failed since
    return is_recently_created(machine, poll)


def _was_ready(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine has been Ready. If the run has no note of it, assume so, which excuses nothing."""
    milestone = poll.run_state.milestones.get(machine.uid)
    return milestone is None or milestone.was_ready

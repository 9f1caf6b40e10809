"""A deletion wipes the named machine, whatever a rollout would have done with it."""

from dataclasses import replace

from guards.core.gate.plan import plan
from guards.core.lease_state import LeaseState
from guards.core.rollout.preflight import preflight
from guards.exits import Exit
from tests.support.gate.polls import OLD, make_poll, with_snapshot
from tests.support.gate.second_check import with_objection


def test_volume_holds_a_worker_that_a_rollout_would_update_in_place() -> None:
    poll = make_poll(w=OLD, replaceMachine="w-2")
    pools = [
        replace(pool, machine_sets=tuple(replace(each, updates_in_place=True) for each in pool.machine_sets))
        for pool in poll.snapshot.pools
    ]
    (pool_plan,) = plan(with_objection(with_snapshot(poll, pools=tuple(pools)), "w-2"))
    assert (pool_plan.allowed_removals, pool_plan.waits[0].rule) == ((), "local-volume")


def test_run_does_not_succeed_in_a_cluster_that_is_not_initialised() -> None:
    poll = make_poll(replaceMachine="w-2")
    poll = with_snapshot(poll, cluster=replace(poll.snapshot.cluster, control_plane_initialized=False))
    assert preflight(poll, LeaseState(), newer_run=None, holder=None).exit is Exit.REFUSED

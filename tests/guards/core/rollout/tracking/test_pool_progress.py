"""Tests of the message that explains why a pool is unfinished: which machines, how many, and the reason for each."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.gate.machines.outdated import is_outdated
from guards.core.model import Machine
from guards.core.rollout.tracking.completion import describe_unfinished, newest_transition
from guards.shared.values import Ready
from tests.support.core.builders import (
    CP,
    LONG_AGO,
    NOON,
    WORKERS,
    after,
    deleting,
    down,
    machine,
    old,
    pool,
    snapshot,
    stale,
)
from tests.support.messages import says

UNMET = ("StorageSettled is False: 3 volumes rebuild", "Quiet is False")


def said(*machines: Machine, replicas: int = 0, **changes: object) -> str:
    """Return why a MachineDeployment with these machines is unfinished; replicas default to their number."""
    workers = pool(WORKERS, replicas=replicas or len(machines), **changes)
    return "; ".join(describe_unfinished(snapshot(*machines, pools=(pool(CP), workers)), (WORKERS,)))


DOWN: dict[str, tuple[Machine, str]] = {
    "not ready": (down("w-1"), "NotReady"),
    "not ready, with a condition unmet": (down("w-1", unmet_condition_messages=UNMET), "NotReady"),
    "no condition yet": (down("w-1", ready_status=Ready.UNKNOWN, ready_reason=""), "no Ready condition yet"),
    "out of sight": (stale("w-1"), "ConnectionDown"),
    "an old status": (machine("w-1", is_status_stale=True), "its status is older than its spec"),
    "old conditions": (
        machine("w-1", has_only_legacy_conditions=True),
        "its conditions are those of an older Cluster API",
    ),
    "updating": (machine("w-1", in_place_update_message="pending hook"), "being updated in place, pending hook"),
    "unmet": (machine("w-1", unmet_condition_messages=UNMET), UNMET[0]),
    "no node": (down("w-1", node_name=""), "no node yet"),
    "a Node is awaited": (
        down("w-1", node_name="", waiting_for_node_message="Waiting for x"),
        "no node yet: Waiting for x",
    ),
    "no infrastructure": (down("w-1", node_name="", infrastructure_ready=False), "waiting for infrastructure"),
}


@pytest.mark.parametrize("case", DOWN)
def test_pool_status_message_says_why_a_machine_is_not_ready(case: str) -> None:
    one, why = DOWN[case]
    assert said(one, machine("w-2")) == f"MachineDeployment homelab-workers: 1 not Ready (w-1: {why})"


def test_message_about_an_unfinished_pool_groups_its_machines_as_deleting_not_ready_or_outdated() -> None:
    machines = (deleting("w-1"), deleting("w-2", deletion_message=""), down("w-3"), old("w-4"), machine("w-5"))
    assert said(
        *machines,
        replicas=4,
        unknown_state_reasons=("MetalMachines are not granted",),
        unfinished_reasons=("an old set",),
    ) == (
        "MachineDeployment homelab-workers: 2 deleting (w-1: DrainingNode, w-2), 1 not Ready (w-3: NotReady), "
        "5 machines of 4, 1 outdated (w-4), cannot determine whether it is up to date (MetalMachines are not granted)"
    )
    assert said(machine("w-1"), unfinished_reasons=("an old set",)) == "MachineDeployment homelab-workers: an old set"
    assert said(machine("w-1")) == ""


def test_progress_message_quotes_a_failing_etcd_condition_unless_a_down_machine_explains_it() -> None:
    etcd = "EtcdClusterHealthyCondition is False: 2 members"
    control_plane = pool(CP, health_problems=(etcd,))
    waiting = "TalosControlPlane homelab-cp: 1 outdated (cp-1)"
    others = (machine("cp-2"), machine("cp-3"))
    assert describe_unfinished(snapshot(old("cp-1"), *others, pools=(control_plane,)), (CP,)) == [f"{waiting}, {etcd}"]
    (said,) = describe_unfinished(snapshot(old("cp-1"), down("cp-2"), machine("cp-3"), pools=(control_plane,)), (CP,))
    assert etcd not in said, "the machine that is down is the reason"
    (said,) = describe_unfinished(snapshot(machine("cp-1"), *others, pools=(control_plane,)), (CP,))
    assert said == f"TalosControlPlane homelab-cp: {etcd}", "three machines and two members are not done"


@pytest.mark.parametrize(
    ("count", "named"),
    [(4, "w-1, w-2, w-3, w-4"), (5, "w-1, w-2, w-3, w-4 and 1 more"), (6, "w-1, w-2, w-3, w-4 and 2 more")],
)
def test_status_message_names_the_first_four_outdated_machines_and_counts_the_rest(count: int, named: str) -> None:
    machines = [old(f"w-{n}") for n in range(1, count + 1)]
    assert said(*machines) == f"MachineDeployment homelab-workers: {count} outdated ({named})"


def test_worker_pool_is_unfinished_until_its_machines_are_available() -> None:
    """Only workers must also be Available, because the control plane has no minReadySeconds."""
    fresh = machine("w-1", available_status=Ready.FALSE)
    assert says(said(fresh, machine("w-2"), min_ready_duration=timedelta(minutes=10)), "(w-1;", "minReadySeconds 10m")
    assert (
        describe_unfinished(snapshot(*(machine(f"cp-{n}", available_status=Ready.FALSE) for n in (1, 2, 3))), (CP,))
        == []
    )


def test_workers_are_reported_as_unfinished_if_no_worker_pool_is_found() -> None:
    assert describe_unfinished(snapshot(pools=(pool(CP),)), (CP, WORKERS)) == ["workers: no pool found"]


@pytest.mark.parametrize(
    ("one", "changes", "outdated"),
    [
        (machine("w-1"), {}, False),
        (down("w-1"), {}, False),
        (deleting("w-1"), {}, False),
        (old("w-1"), {}, True),
        (machine("w-1", in_place_update_message="pending hook"), {}, True),
        (machine("w-1"), {"unknown_state_reasons": ("not granted",)}, True),
        (machine("w-1"), {"unfinished_reasons": ("an old set",)}, True),
    ],
)
def test_pool_is_outdated_if_it_has_old_or_updating_machines_or_an_unknown_state(
    one: Machine, changes: dict[str, object], outdated: bool
) -> None:
    workers = pool(WORKERS, **changes)
    assert is_outdated(snapshot(one, machine("w-2"), pools=(workers,)), workers) is outdated


def test_time_of_the_last_change_in_a_pool_is_its_latest_machine_creation_or_ready_transition() -> None:
    looked = snapshot(machine("w-1", ready_since=after(-9)), machine("w-2", created_at=after(-8), ready_since=None))
    assert newest_transition(looked, (WORKERS,)) == after(-8)
    assert newest_transition(looked, (CP,)) == LONG_AGO
    assert newest_transition(replace(looked, machines=()), (CP, WORKERS)) is None
    assert newest_transition(snapshot(machine("w-1", ready_since=NOON)), (CP, WORKERS)) == NOON

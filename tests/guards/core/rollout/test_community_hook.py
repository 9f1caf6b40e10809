"""Tests of the deletion stage reported for a control-plane Machine under the simulated community provider."""

import pytest

from guards.core.advice.diagnoses.deletions import deletion_findings
from guards.core.rollout.advance import build_poll
from guards.core.rollout.tracking.completion import pool_blocked_reason
from guards.core.run_state import RunState
from guards.kube.capi.observe import Observer
from guards.parameters import Parameters, Scope
from guards.simulator import LAB, Simulation, etcd_faults, faults
from guards.simulator.admission import ETCD_HOOK
from guards.simulator.rehearsals import community_faults
from guards.simulator.timing import NEVER
from tests.support.simulator import extra_faults

PARAMETERS = Parameters.model_validate({"clusterName": "homelab"})
MINUTE = 60


@pytest.fixture
def world() -> Simulation:
    """Return a simulation in which the provider has deleted cp-1, whose drain takes a minute."""
    found = Simulation(timings=LAB, provider="talos-community", control_plane="cp", workers={"w": 1})
    found.plan("cp-1", drain=MINUTE)
    found.change_pool_spec("cp", config="2")
    found.advance(10)
    return found


def stages(world: Simulation, after: float = 0) -> dict[str, str]:
    world.advance(after)
    snapshot = Observer(world, world, PARAMETERS).poll()
    poll = build_poll(RunState(started_at=snapshot.taken_at), snapshot, PARAMETERS)
    return {each.subject.removeprefix("Machine "): each.rule for each in deletion_findings(poll)}


def test_machine_whose_drain_is_blocked_is_still_reported_as_draining_after_30_minutes(world: Simulation) -> None:
    world.plan("cp-2", drain=NEVER)
    assert stages(world) == {"cp-1": "drain"}
    assert stages(world, 30 * MINUTE) == {"cp-2": "drain"}


@pytest.mark.thorough
def test_machine_deletion_is_reported_as_waiting_for_etcd_quorum_while_another_member_is_stopped(
    world: Simulation,
) -> None:
    etcd_faults.stop_etcd(world, "cp-3")
    assert [stages(world, minutes * MINUTE) for minutes in (1, 28, 5, 60)] == [{"cp-1": "quorum-hold"}] * 4
    faults.get_machine(world, "cp-3").etcd_stopped = False
    assert "cp-1" not in stages(world, MINUTE)
    assert not world.etcd_quorum_lost


@pytest.mark.thorough
def test_stopped_provider_is_reported_once_its_etcd_pre_terminate_hook_is_overdue(world: Simulation) -> None:
    community_faults.stop_provider(world)
    assert stages(world, 3 * MINUTE) == {"cp-1": "etcd-hook"}
    assert stages(world, MINUTE) == {"cp-1": "unserved-hook"}
    extra_faults.start_provider(world)
    assert "cp-1" not in stages(world, MINUTE)


def test_etcd_hook_without_a_start_time_counts_as_stuck_15_minutes_after_the_machine_deletion_began(
    world: Simulation,
) -> None:
    community_faults.stop_provider(world)
    world.advance(MINUTE)
    machine = faults.get_machine(world, "cp-1")
    for minutes, expected in ((10, "etcd-hook"), (5, "unserved-hook")):
        world.advance(minutes * MINUTE)
        machine.hook_wait_started_at = None
        world.touch(machine)
        assert stages(world) == {"cp-1": expected}


def test_machine_deletion_is_reported_as_waiting_for_the_provider_while_the_provider_is_not_running(
    world: Simulation,
) -> None:
    etcd_faults.stop_etcd(world, "cp-3")
    world.advance(2 * MINUTE)
    community_faults.stop_provider(world)
    assert stages(world, 37 * MINUTE) == {"cp-1": "unserved-hook"}


@pytest.mark.parametrize(("kind", "name"), [("TalosControlPlane", "cp"), ("Cluster", "homelab")])
def test_deleting_machine_is_reported_as_stuck_on_its_etcd_hook_while_its_control_plane_is_paused(
    world: Simulation, kind: str, name: str
) -> None:
    etcd_faults.stop_etcd(world, "cp-3")
    world.advance(MINUTE)
    faults.pause(world, kind, name)
    assert stages(world) == {"cp-1": "unserved-hook"}


def test_deleted_machine_is_reported_as_waiting_for_its_etcd_hook_while_another_machine_drains(
    world: Simulation,
) -> None:
    faults.delete(world, "cp-2")
    assert stages(world, 10) == {"cp-1": "drain", "cp-2": "unserved-hook"}


def test_deleting_machine_that_lacks_the_providers_pre_terminate_hook_blocks_other_deletions(world: Simulation) -> None:
    community_faults.stop_provider(world)
    world.plan("cp-2", drain=NEVER)
    del faults.get_machine(world, "cp-2").annotations[ETCD_HOOK]
    faults.delete(world, "cp-2")
    extra_faults.start_provider(world)
    assert stages(world, MINUTE) == {"cp-1": "unserved-hook", "cp-2": "drain"}


def test_deletion_is_reported_as_waiting_for_the_etcd_hook_even_if_events_cannot_be_listed(
    world: Simulation,
) -> None:
    etcd_faults.stop_etcd(world, "cp-3")
    world.revoked_permissions.add(("list", "events"))
    assert stages(world, 10 * MINUTE) == {"cp-1": "etcd-hook"}


def test_third_party_deletion_hook_is_not_mistaken_for_the_providers_etcd_cleanup_hook(world: Simulation) -> None:
    faults.add_stuck_hook(world, "cp-1")
    assert stages(world, 10 * MINUTE) == {}


def test_deleted_machine_leaves_its_etcd_member_behind_if_another_member_is_down(world: Simulation) -> None:
    machine = faults.get_machine(world, "cp-1")
    etcd_faults.stop_etcd(world, "cp-2")
    assert stages(world, 2 * MINUTE) == {"cp-1": "etcd-hook"}
    assert stages(world, 2 * MINUTE) == {}
    assert not world.exists(machine)
    assert world.etcd.member_of(machine) is not None


def test_unhealthy_etcd_is_reported_as_the_reason_why_the_provider_does_not_continue_the_rollout(
    world: Simulation,
) -> None:
    world.schedule_when(lambda: world.machine("cp-1") is None, lambda: etcd_faults.stop_etcd(world, "cp-3"))
    world.advance(5 * MINUTE)
    snapshot = Observer(world, world, PARAMETERS).poll()
    assert len(snapshot.machines_in_scope(Scope.CONTROL_PLANE)) == 2
    assert (
        pool_blocked_reason(snapshot, snapshot.pools[0])
        == "etcd cluster is not healthy: expected to have 2 members, got 1"
    )

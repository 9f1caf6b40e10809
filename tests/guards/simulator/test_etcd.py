"""The simulated etcd: membership changes, quorum loss, and the status that each member reports."""

from collections.abc import Callable

import pytest

from guards.core.evidence import EtcdView, FailedQuery, NoAnswerReason
from guards.kube.access import TALOS_CONTROL_PLANE
from guards.simulator import LAB, SimulatedTalos, Simulation, etcd_faults, faults
from guards.simulator.timing import NEVER
from tests.support.simulator import extra_faults
from tests.support.simulator.machines import delete, reboot, target, view
from tests.support.simulator.reading import NAMESPACE, Recording, run_until_rolled

CP = "homelab-cp"


def lab(control_planes: int = 3) -> tuple[Simulation, SimulatedTalos]:
    simulation = Simulation(timings=LAB, remediator=True, control_planes=control_planes)
    return simulation, SimulatedTalos(simulation)


def names(simulation: Simulation) -> list[str]:
    """Return the number from each etcd member's machine name, with "L" appended for a learner."""
    return [m.machine.name.removeprefix(f"{CP}-") + "L" * m.is_learner for m in simulation.etcd.members]


def seen(simulation: Simulation, talos: SimulatedTalos, number: int) -> EtcdView:
    found = view(talos, target(simulation, f"{CP}-{number}"))
    assert isinstance(found, EtcdView), found
    return found


def provider_sees_health(simulation: Simulation) -> bool:
    conditions = simulation.get(TALOS_CONTROL_PLANE, NAMESPACE, CP)["status"]["conditions"]
    return any(c["type"] == "EtcdClusterHealthyCondition" and c["status"] == "True" for c in conditions)


def changes(simulation: Simulation) -> list[list[str]]:
    """Return a list that records the current etcd membership and each later change."""
    found = [names(simulation)]
    simulation.event_callbacks.append(
        lambda: None if found[-1] == names(simulation) else found.append(names(simulation))
    )
    return found


# The members' own views


def test_all_members_report_the_same_leader_and_member_list() -> None:
    simulation, talos = lab(7)
    views = [seen(simulation, talos, number) for number in range(1, 8)]
    members = views[0].members
    assert sorted(m.hostname for m in members) == [f"{CP}-{n}" for n in range(1, 8)]
    assert list(members) == sorted(members, key=lambda m: m.id)
    assert {v.member_id for v in views} == {m.id for m in members}
    assert len({v.leader_id for v in views}) == 1
    assert views[0].leader_id in {m.id for m in members}
    assert all(v.members == members and not v.is_learner and not v.errors and not v.alarms for v in views)


def test_the_leader_moves_when_its_machine_dies() -> None:
    simulation, talos = lab()
    first = seen(simulation, talos, 2).leader_id
    dead = next(m.machine.name for m in simulation.etcd.members if m.id == first)
    faults.cut_power(simulation, dead)
    second = seen(simulation, talos, 2).leader_id
    assert second not in (0, first)
    faults.cut_power(simulation, f"{CP}-3")
    assert seen(simulation, talos, 2).leader_id == 0, "one of three elects nobody"


def test_injected_etcd_faults_appear_in_the_status_that_members_report() -> None:
    simulation, talos = lab()
    etcd_faults.raise_alarm(simulation, f"{CP}-1")
    assert [seen(simulation, talos, n).alarms for n in (1, 2)] == [
        (f"NOSPACE of member {members_id(simulation, 1):x}",)
    ] * 2
    extra_faults.report_errors(simulation, f"{CP}-1", "corrupt")
    assert (seen(simulation, talos, 1).errors, seen(simulation, talos, 2).errors) == (("corrupt",), ())
    etcd_faults.report_no_leader(simulation, f"{CP}-1")
    assert seen(simulation, talos, 1).leader_id == 0 != seen(simulation, talos, 2).leader_id
    etcd_faults.omit_from_member_list(simulation, f"{CP}-1", unlisted=f"{CP}-3")
    assert (len(seen(simulation, talos, 1).members), len(seen(simulation, talos, 2).members)) == (2, 3)
    extra_faults.unstart(simulation, f"{CP}-3")
    assert (members_id(simulation, 3), "") in [(m.id, m.hostname) for m in seen(simulation, talos, 2).members]
    assert not simulation.etcd_quorum_lost


def members_id(simulation: Simulation, number: int) -> int:
    return next(m.id for m in simulation.etcd.members if m.machine.name == f"{CP}-{number}")


@pytest.mark.parametrize("ill", [etcd_faults.stop_etcd, etcd_faults.leave_etcd])
def test_machine_whose_etcd_is_not_running_fails_etcd_queries_but_answers_other_talos_queries(
    ill: Callable[[Simulation, str], None],
) -> None:
    simulation, talos = lab()
    ill(simulation, f"{CP}-2")
    asked = target(simulation, f"{CP}-2")
    found = view(talos, asked)
    assert isinstance(found, FailedQuery)
    assert found.reason is NoAnswerReason.UNREACHABLE
    assert not isinstance(talos.ask([asked]).machines[asked.uid], FailedQuery)
    simulation.advance(5)
    assert not provider_sees_health(simulation)


# Quorum


@pytest.mark.parametrize(("voters", "spare"), [(1, 0), (2, 0), (3, 1), (4, 1), (5, 2), (7, 3)])
def test_quorum_survives_only_the_loss_of_a_minority_of_voters(voters: int, spare: int) -> None:
    simulation, _ = lab(voters)
    for number in range(1, spare + 1):
        faults.cut_power(simulation, f"{CP}-{number}")
    simulation.advance(300)
    assert not simulation.etcd_quorum_lost
    faults.cut_power(simulation, f"{CP}-{spare + 1}")
    assert simulation.etcd_quorum_lost


def test_quorum_loss_stays_recorded_after_recovery() -> None:
    simulation, _ = lab()
    simulation.at(10, lambda: [faults.cut_power(simulation, f"{CP}-{n}") for n in (1, 2)])
    simulation.at(20, lambda: [extra_faults.recover(simulation, f"{CP}-{n}") for n in (1, 2)])
    simulation.advance(9)
    assert not simulation.etcd_quorum_lost
    simulation.advance(60)
    assert simulation.etcd.has_quorum
    assert simulation.etcd_quorum_lost
    assert simulation.etcd.first_quorum_loss is not None
    assert (simulation.etcd.first_quorum_loss.at - simulation.engine.start).total_seconds() == 10
    assert not simulation.was_quorum_lost_by(), "nobody touched it through the doors"


def test_a_learner_does_not_vote() -> None:
    simulation, talos = lab()
    etcd_faults.demote_to_learner(simulation, f"{CP}-3")
    assert seen(simulation, talos, 3).is_learner
    faults.cut_power(simulation, f"{CP}-2")
    assert simulation.etcd_quorum_lost, "one of two voters"


def test_simulator_records_which_machine_caused_etcd_to_lose_quorum_by_being_rebooted() -> None:
    simulation, talos = lab()
    faults.cut_power(simulation, f"{CP}-1")
    reboot(simulation, talos, f"{CP}-2")
    assert simulation.etcd_quorum_lost
    assert simulation.was_quorum_lost_by()
    assert simulation.was_quorum_lost_by(target(simulation, f"{CP}-2").uid)
    assert not simulation.was_quorum_lost_by(target(simulation, f"{CP}-3").uid)


def test_simulator_does_not_blame_quorum_loss_on_a_finished_reboot_or_the_reboot_of_a_dead_member() -> None:
    simulation, talos = lab()
    reboot(simulation, talos, f"{CP}-2")
    simulation.advance(60)
    etcd_faults.stop_etcd(simulation, f"{CP}-3")
    simulation.plan(f"{CP}-3", reboot=NEVER)
    reboot(simulation, talos, f"{CP}-3")
    assert not simulation.etcd_quorum_lost
    faults.cut_power(simulation, f"{CP}-2")
    assert simulation.etcd_quorum_lost
    assert not simulation.was_quorum_lost_by(), "2 came back and died by itself, 3 had no etcd to take away"


def test_simulator_blames_quorum_loss_on_an_earlier_machine_deletion_that_left_etcd_with_two_members() -> None:
    simulation, _ = lab()
    simulation.plan(f"{CP}-4", boot=NEVER)
    delete(simulation, f"{CP}-1")
    simulation.advance(60)
    assert names(simulation) == ["2", "3"]
    faults.cut_power(simulation, f"{CP}-2")
    assert simulation.etcd_quorum_lost
    assert simulation.was_quorum_lost_by(*simulation.api_deleted_uids)


def test_quorum_loss_is_not_blamed_on_a_deletion_that_made_no_difference() -> None:
    simulation, _ = lab(4)
    simulation.plan(f"{CP}-5", boot=NEVER)
    delete(simulation, f"{CP}-1")
    simulation.advance(60)
    for number in (2, 3):
        faults.cut_power(simulation, f"{CP}-{number}")
    assert simulation.etcd_quorum_lost, "one of three"
    assert not simulation.was_quorum_lost_by(), "two of four would not have been enough either"


# Membership


def test_rollout_removes_each_member_gracefully_before_adding_a_learner() -> None:
    simulation, _ = lab()
    lists = changes(simulation)
    simulation.change_pool_spec(CP, config="2")
    run_until_rolled(simulation, CP)
    first = [["1", "2", "3"], ["2", "3"], ["2", "3", "4L"], ["2", "3", "4"], ["3", "4"], ["3", "4", "5L"]]
    assert lists == [*first, ["3", "4", "5"], ["4", "5"], ["4", "5", "6L"], ["4", "5", "6"]]
    assert not simulation.etcd_quorum_lost


def test_provider_removes_etcd_member_before_deleting_the_machine() -> None:
    simulation, _ = lab()
    simulation.change_pool_spec(CP, config="2")
    simulation.advance(60, lambda: any(m.deleted for m in simulation.machines()))
    first = simulation.machine(f"{CP}-1")
    assert first is not None
    assert names(simulation) == ["2", "3"]
    assert first.is_talos_running is True


def test_learner_is_promoted_only_while_etcd_has_quorum() -> None:
    simulation, _ = lab()
    simulation.plan(f"{CP}-4", settle=50)
    simulation.change_pool_spec(CP, config="2")
    simulation.advance(60, lambda: names(simulation) == ["2", "3", "4L"])
    faults.cut_power(simulation, f"{CP}-2")
    simulation.advance(100)
    assert names(simulation) == ["2", "3", "4L"]
    extra_faults.recover(simulation, f"{CP}-2")
    simulation.advance(15, lambda: "4" in names(simulation))
    assert names(simulation) == ["2", "3", "4"], "tried again"


def test_deleted_machine_leaves_a_stale_etcd_member_until_the_provider_removes_it() -> None:
    simulation, talos = lab()
    recording, lists = Recording(simulation, CP), changes(simulation)
    simulation.plan(f"{CP}-2", shutdown=100)
    delete(simulation, f"{CP}-2")
    simulation.advance(50)
    assert names(simulation) == ["1", "2", "3"], "no graceful leave"
    assert len(seen(simulation, talos, 1).members) == 3
    assert not provider_sees_health(simulation)
    assert [m.name for m in simulation.machines(simulation.control_plane)] == [f"{CP}-{n}" for n in (1, 2, 3)]
    simulation.advance(200)
    assert lists == [["1", "2", "3"], ["1", "3"], ["1", "3", "4L"], ["1", "3", "4"]]
    assert provider_sees_health(simulation)
    assert (recording.down, recording.counts[-1]) == (1, (0, 0, 3))


def test_provider_keeps_a_stale_etcd_member_while_any_machine_still_lacks_a_node() -> None:
    """Machine 4 has not booted when machine 2 is deleted, so the stale member stays and 4 cannot join."""
    simulation, _ = lab()
    simulation.plan(f"{CP}-4", boot=100)
    simulation.change_pool_spec(CP, config="2")
    simulation.advance(60, lambda: simulation.machine(f"{CP}-4") is not None)
    delete(simulation, f"{CP}-2")
    simulation.advance(60, lambda: simulation.machine(f"{CP}-2") is None)
    assert simulation.machine(f"{CP}-2") is None
    simulation.advance(50)
    assert names(simulation) == ["2", "3"], "1 left gracefully, 2 is stale"
    assert simulation.etcd_quorum_lost
    assert simulation.was_quorum_lost_by()


def test_five_machine_control_plane_rollout_completes_although_a_dead_etcd_member_is_removed_late() -> None:
    simulation, _ = lab(5)
    simulation.plan(f"{CP}-6", boot=100)
    simulation.change_pool_spec(CP, config="2")
    simulation.advance(60, lambda: simulation.machine(f"{CP}-6") is not None)
    delete(simulation, f"{CP}-2")
    simulation.advance(90)
    assert names(simulation) == ["2", "3", "4", "5"], "6 has no Node: no audit, and nobody joins beside a dead voter"
    run_until_rolled(simulation, CP)
    assert names(simulation) == ["6", "7", "8", "9", "10"]
    assert not simulation.etcd_quorum_lost


def test_control_plane_machine_that_dropped_out_of_etcd_blocks_the_rollout_until_it_reboots() -> None:
    """The missing member makes EtcdClusterHealthyCondition False, and the provider stalls (CACPPT #237 and #262)."""
    simulation, talos = lab()
    etcd_faults.leave_etcd(simulation, f"{CP}-1")
    simulation.change_pool_spec(CP, config="2")
    simulation.advance(3600)
    assert not any(m.deleted for m in simulation.machines())
    assert names(simulation) == ["2", "3"]
    reboot(simulation, talos, f"{CP}-1")
    simulation.advance(10)
    run_until_rolled(simulation, CP)
    assert not simulation.etcd_quorum_lost


def test_simulated_rollout_finishes_with_quorum_once_a_machine_that_left_etcd_is_deleted() -> None:
    simulation, _ = lab()
    etcd_faults.leave_etcd(simulation, f"{CP}-1")
    simulation.change_pool_spec(CP, config="2")
    simulation.advance(600)
    delete(simulation, f"{CP}-1")
    run_until_rolled(simulation, CP)
    assert not simulation.etcd_quorum_lost


@pytest.mark.parametrize("ill", [etcd_faults.stop_etcd, etcd_faults.demote_to_learner])
def test_a_reboot_starts_etcd_again(ill: Callable[[Simulation, str], None]) -> None:
    simulation, talos = lab()
    ill(simulation, f"{CP}-2")
    reboot(simulation, talos, f"{CP}-2")
    simulation.advance(60)
    assert names(simulation) == ["1", "2", "3"]
    assert provider_sees_health(simulation)
    assert not seen(simulation, talos, 2).is_learner


def test_etcd_does_not_let_a_healthy_member_leave_while_one_of_three_members_is_down() -> None:
    """As in etcd's mayRemoveMember: with one of three members down, only the dead one may be removed."""
    simulation, _ = lab()
    faults.cut_power(simulation, f"{CP}-1")
    first, second, third = simulation.machines(simulation.control_plane)
    assert not simulation.etcd.leave(second)
    assert not simulation.etcd.leave(first), "the dead one cannot do it itself"
    simulation.etcd.remove_unknown_members({second.name, third.name})
    assert names(simulation) == ["2", "3"]
    faults.cut_power(simulation, second.name)
    simulation.etcd.remove_unknown_members({third.name})
    assert names(simulation) == ["2", "3"], "without a quorum nothing is removed, not even by force"


def test_provider_does_not_remove_an_etcd_member_that_has_no_name_because_it_has_not_started_yet() -> None:
    simulation, _ = lab()
    extra_faults.unstart(simulation, f"{CP}-2")
    simulation.refresh_all()
    simulation.advance(60)
    assert names(simulation) == ["1", "2", "3"]

"""Tests that `watch --arm-brake` pauses the pools in rollout when it observes that their budget is exceeded."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.model import Machine, Snapshot
from guards.core.permits import Gate, Override
from guards.core.poll import Poll
from guards.core.rollout.advance import build_poll
from guards.core.rollout.rules.budget import find_budget_violations
from guards.core.run_state import RunState
from guards.kube.access import MACHINE_SET, Kind
from guards.kube.errors import Forbidden
from guards.kube.ports import Object
from guards.shared.values import Ready
from tests.support.core.builders import CLUSTER, after, deleting, down, machine, old, parameters, snapshot
from tests.support.status.world import Person, reader, world
from workflows.pause.armed import find_pools_to_pause, make_auto_pause_callback

CP, WORKERS = "homelab-cp", "homelab-workers"
CP_ROLLING = (deleting("cp-1"), old("cp-2"), old("cp-3"))
WORKERS_ROLLING = (deleting("w-1"), old("w-2"), old("w-3"))
CP_VIOLATED = (down("cp-1"), down("cp-2"), old("cp-3"))
WORKERS_VIOLATED = (down("w-1"), down("w-2"), old("w-3"))


def polled(*snapshots: Snapshot, **given: object) -> Poll:
    poll = build_poll(RunState(started_at=snapshots[0].taken_at), snapshots[0], parameters(**given))
    for each in snapshots[1:]:
        poll = build_poll(poll.run_state, each, poll.parameters)
    return poll


def paused(poll: Poll) -> list[str]:
    return [pool.name for pool in find_pools_to_pause(poll)]


@pytest.mark.parametrize(
    ("machines", "budget_scope", "expected"),
    [
        ((*CP_ROLLING, *WORKERS_ROLLING), "scope", []),
        ((*CP_ROLLING, *WORKERS_VIOLATED), "scope", [WORKERS]),
        ((*CP_VIOLATED, *WORKERS_ROLLING), "scope", [CP]),
        ((*CP_ROLLING, *WORKERS_ROLLING), "cluster", [CP, WORKERS]),
        ((old("cp-1"), old("cp-2"), old("cp-3"), *WORKERS_VIOLATED), "cluster", [CP, WORKERS]),
        (WORKERS_VIOLATED, "cluster", [WORKERS]),
        (WORKERS_ROLLING, "cluster", []),
        ((down("w-1"), down("w-2"), machine("w-3")), "scope", []),
    ],
)
def test_watch_with_the_arm_brake_flag_pauses_only_pools_whose_rollout_exceeds_the_budget(
    machines: tuple[Machine, ...], budget_scope: str, expected: list[str]
) -> None:
    assert paused(polled(snapshot(*machines), budgetScope=budget_scope)) == expected


def test_arm_brake_flag_pauses_the_control_plane_with_two_machines_down_even_if_the_budget_is_two() -> None:
    seen = snapshot(*CP_VIOLATED, old("w-1"), old("w-2"), old("w-3"))
    assert paused(polled(seen, budgetScope="cluster", maxConcurrentUnavailable=2)) == [CP]


def test_arm_brake_option_does_not_pause_pools_right_after_the_api_server_clock_jumps() -> None:
    jumped = [
        replace(snapshot(*WORKERS_VIOLATED, at=after(second)), server_clock_offset=timedelta(hours=1))
        for second in (10, 40, 70, 100)
    ]
    before = snapshot(*WORKERS_ROLLING)
    during = polled(before, jumped[0])
    assert any(find_budget_violations(during))
    assert paused(during) == []
    assert paused(polled(before, *jumped)) == [WORKERS]


@pytest.mark.parametrize(
    "seen",
    [
        pytest.param(
            snapshot(*CP_VIOLATED, cluster=replace(CLUSTER, remote_connection_status=Ready.FALSE)), id="unreachable"
        ),
        pytest.param(snapshot(*CP_VIOLATED, cluster=replace(CLUSTER, deleting=True)), id="cluster deleted"),
        pytest.param(
            snapshot(deleting("w-1"), deleting("w-2", is_status_stale=True), old("w-3")), id="stale deleting machine"
        ),
        pytest.param(
            snapshot(down("w-1"), down("w-2", ready_status=Ready.UNKNOWN, is_status_stale=True), old("w-3")),
            id="stale machine",
        ),
    ],
)
def test_automatic_brake_pauses_nothing_if_machine_status_is_stale_or_the_cluster_is_being_deleted(
    seen: Snapshot,
) -> None:
    poll = polled(seen)
    assert any(find_budget_violations(poll))
    assert paused(poll) == []


@pytest.mark.parametrize(
    ("gate", "expected"),
    [
        (Gate(), []),
        (Gate(not_found_message="not found"), [CP, WORKERS]),
        (Gate(overrides=(Override("MachineDeployment", WORKERS, "jo", "repair"),)), [WORKERS]),
    ],
)
def test_arm_brake_does_not_pause_a_pool_whose_rollout_is_already_blocked_by_the_gate(
    gate: Gate, expected: list[str]
) -> None:
    seen = replace(snapshot(*CP_VIOLATED, *WORKERS_VIOLATED), gate=gate)
    assert paused(polled(seen, enforce=True)) == expected


@pytest.fixture
def violated() -> Person:
    simulation = world("second-failure")
    eyes = reader(simulation)
    while not any(find_budget_violations(eyes.poll().poll)):
        simulation.advance(5)
    return simulation


@pytest.mark.thorough
def test_arm_brake_option_pauses_the_pool_and_its_machine_sets_once_two_polls_show_a_budget_violation(
    violated: Person,
) -> None:
    eyes, said = reader(violated), []
    act, records = (
        make_auto_pause_callback(violated, said.append),
        [violated.pool(WORKERS), *violated.records_of_kind("MachineSet")],
    )

    act(eyes.poll())
    assert not any(map(violated.is_paused, records))
    act(eyes.poll())
    assert all(map(violated.is_paused, records))
    assert sorted(line.split()[1] for line in said) == sorted(each.name for each in records)


@pytest.mark.thorough
def test_arm_brake_reports_a_rejected_pause_once_and_retries_it(
    violated: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    update, said = violated.update, []

    def rejecting(kind: Kind, namespace: str, body: Object) -> Object:
        if kind == MACHINE_SET:
            raise Forbidden("forbidden")
        return update(kind, namespace, body)

    monkeypatch.setattr(violated, "update", rejecting)
    act = make_auto_pause_callback(violated, said.append)
    for _ in range(4):
        act(reader(violated).poll())
    assert sum("forbidden" in line for line in said) == len(violated.records_of_kind("MachineSet"))

    monkeypatch.undo()
    act(reader(violated).poll())
    assert all(map(violated.is_paused, violated.records_of_kind("MachineSet")))


@pytest.mark.thorough
def test_arm_brake_never_pauses_a_healthy_rollout() -> None:
    simulation = world("healthy", 3)
    eyes = reader(simulation)
    for _ in range(200):
        assert find_pools_to_pause(eyes.poll().poll) == ()
        simulation.advance(10)

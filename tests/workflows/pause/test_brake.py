"""`brake` pauses every controller of a rolling pool, and `release` removes only the pauses that `brake` set."""

from collections.abc import Callable

import pytest

from guards.core.advice.remedies.pause_commands import pause_commands
from guards.core.gate.machines.pauses import pools_not_fully_paused
from guards.kube.access import MACHINE_DEPLOYMENT, MACHINE_SET, Kind
from guards.kube.api import calls
from guards.kube.errors import Forbidden
from guards.kube.ports import Object
from guards.shared.naming import PAUSED_ANNOTATION, UPDATE_IN_PROGRESS
from guards.simulator import faults
from guards.simulator.controllers.deployments import create_machine_set
from guards.simulator.controllers.lifecycle import delete_machine
from guards.simulator.rehearsals.scenarios import CONTROL_PLANE, WORKERS
from tests.support.status.world import Person, poller, world
from workflows.pause import pause
from workflows.pause.brake import ongoing_work_warnings
from workflows.pause.pause import BRAKE_VALUE_PREFIX, FIELD_MANAGER, read_brake_author


@pytest.fixture
def rolling() -> Person:
    """Return a simulation in which the first worker is being replaced."""
    simulation = Person(seed=1)
    simulation.change_pool_spec(WORKERS, config="2")
    simulation.advance(200)
    return simulation


def brake(simulation: Person, sleep: Callable[[float], object] = lambda _: None) -> list[str]:
    snapshot = poller(simulation).poll()
    return pause.pause_pools(simulation, snapshot, pools_not_fully_paused(snapshot), lambda _: None, sleep)


def pauses(simulation: Person) -> list[pause.PauseAnnotation]:
    snapshot = poller(simulation).poll()
    return [each for pool in snapshot.pools for each in pause.read_pause_annotations(simulation, snapshot, pool)]


def release(simulation: Person) -> None:
    for each in pauses(simulation):
        pause.remove_pause_annotation(simulation, "default", each)
    simulation.refresh_all()


def lose_a_worker(simulation: Person) -> set[str]:
    """Delete a worker, wait an hour, and return the machines created meanwhile."""
    before = {machine.name for machine in simulation.machines()}
    delete_machine(simulation, simulation.machines(simulation.pool(WORKERS))[0])
    simulation.advance(3600)
    return {machine.name for machine in simulation.machines()} - before


def test_machine_set_still_creates_machines_when_only_its_machine_deployment_is_paused(rolling: Person) -> None:
    faults.pause(rolling, "MachineDeployment", WORKERS)
    assert lose_a_worker(rolling)


@pytest.mark.parametrize("already_paused", [False, True])
@pytest.mark.thorough
def test_brake_also_pauses_a_machine_that_is_being_updated_in_place(rolling: Person, already_paused: bool) -> None:
    updating = rolling.machines(rolling.pool(WORKERS))[0]
    if already_paused:
        brake(rolling)
    faults.annotate_machine(rolling, updating.name, UPDATE_IN_PROGRESS)
    assert brake(rolling) == []
    assert [each.name for each in rolling.machines() if PAUSED_ANNOTATION in each.annotations] == [updating.name]
    assert pools_not_fully_paused(poller(rolling).poll()) == ()
    release(rolling)
    assert PAUSED_ANNOTATION not in updating.annotations


@pytest.mark.thorough
def test_no_machine_is_created_while_the_brake_command_has_paused_the_rollout(rolling: Person) -> None:
    assert brake(rolling) == []
    assert lose_a_worker(rolling) == set()

    release(rolling)
    rolling.advance(3 * 3600)
    assert [m.is_reported_available() for m in rolling.machines(rolling.pool(WORKERS))] == [True] * 3
    assert pools_not_fully_paused(poller(rolling).poll()) == ()


@pytest.mark.thorough
def test_manual_pause_of_a_machine_deployment_survives_the_brake_and_release_commands(
    rolling: Person,
) -> None:
    faults.pause(rolling, "MachineDeployment", WORKERS)
    brake(rolling)
    assert lose_a_worker(rolling) == set()

    release(rolling)
    assert pauses(rolling) == [pause.PauseAnnotation(MACHINE_DEPLOYMENT, WORKERS, "")]


def test_pausing_the_machine_sets_is_suggested_if_a_paused_machine_deployment_is_missing_a_machine(
    rolling: Person,
) -> None:
    faults.pause(rolling, "MachineDeployment", WORKERS)
    rolling.advance(3600)
    assert pause_commands(poller(rolling).poll()) == ()

    delete_machine(rolling, rolling.machines(rolling.pool(WORKERS))[0])
    (command,) = pause_commands(poller(rolling).poll())
    key, value = command.split(" annotate machinesets.cluster.x-k8s.io -l ")[1].split()[0].split("=")
    assert [each.labels[key] for each in rolling.records_of_kind("MachineSet")] == [value, value]


def test_brake_pauses_a_pool_in_mid_rollout_even_if_its_old_machine_set_is_already_paused(rolling: Person) -> None:
    faults.pause(rolling, "MachineSet", rolling.records_of_kind("MachineSet")[0].name)
    brake(rolling)
    assert [bool(each.brake_author) for each in pauses(rolling)] == [False, True, True]


def unconfirmed(simulation: Person, monkeypatch: pytest.MonkeyPatch) -> Object:
    """Give the MachineDeployment a Paused condition that the test controls."""
    condition, get = {"type": "Paused", "status": "False"}, simulation.get

    def with_condition(kind: Kind, namespace: str, name: str) -> Object:
        status = {"conditions": [condition], "v1beta2": {"conditions": [condition]}}
        return get(kind, namespace, name) | ({"status": status} if kind == MACHINE_DEPLOYMENT else {})

    monkeypatch.setattr(simulation, "get", with_condition)
    return condition


def test_brake_also_pauses_a_machine_set_created_by_a_reconcile_that_was_still_running(
    rolling: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    condition = unconfirmed(rolling, monkeypatch)

    def reconcile_ends(_: float) -> None:
        rolling.change_pool_spec(WORKERS, config="3")
        create_machine_set(rolling, rolling.pool(WORKERS), 1)
        condition["status"] = "True"

    assert brake(rolling, reconcile_ends) == []
    assert [rolling.is_paused(each) for each in rolling.records_of_kind("MachineSet")] == [True] * 3


def test_brake_reports_a_failure_if_the_paused_condition_never_becomes_true(
    rolling: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    unconfirmed(rolling, monkeypatch)
    (failure,) = brake(rolling)
    assert WORKERS in failure
    assert all(map(rolling.is_paused, rolling.records_of_kind("MachineSet")))


def test_brake_still_pauses_the_workers_if_pausing_the_control_plane_is_forbidden(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    both = world("healthy", 3)
    update = both.update

    def rejecting(kind: Kind, namespace: str, body: Object) -> Object:
        if body["metadata"]["name"] == CONTROL_PLANE:
            raise Forbidden("forbidden")
        return update(kind, namespace, body)

    monkeypatch.setattr(both, "update", rejecting)
    (failure,) = brake(both)
    assert CONTROL_PLANE in failure
    assert [each.object_kind for each in pauses(both)] == [MACHINE_SET, MACHINE_SET, MACHINE_DEPLOYMENT]


@pytest.mark.thorough
def test_brake_command_names_the_machine_whose_deletion_continues_despite_the_pause() -> None:
    both = world("healthy", 3)
    while not any(machine.deleting_since for machine in poller(both).poll().machines):
        both.advance(5)
    snapshot = poller(both).poll()
    (line,) = ongoing_work_warnings(snapshot, snapshot.pools)
    assert f"{CONTROL_PLANE}-2" in line


def test_release_command_undoes_the_annotation_changes_of_the_brake_command(rolling: Person) -> None:
    records = [*rolling.pools(), *rolling.records_of_kind("MachineSet")]
    before = [dict(each.annotations) for each in records]
    brake(rolling)
    assert all("@" in each.brake_author and each.brake_author.endswith(" UTC") for each in pauses(rolling))
    release(rolling)
    assert [each.annotations for each in records] == before


@pytest.mark.parametrize("value", ["true", "", "disk swap", f"{BRAKE_VALUE_PREFIX}a colleague"])
def test_release_does_not_remove_a_pause_annotation_that_someone_else_has_just_changed(
    rolling: Person, value: str
) -> None:
    brake(rolling)
    ours, record = pauses(rolling)[-1], rolling.pool(WORKERS)
    record.annotations[PAUSED_ANNOTATION] = value
    rolling.touch(record)

    assert not pause.remove_pause_annotation(rolling, "default", ours)
    assert record.annotations[PAUSED_ANNOTATION] == value


@pytest.mark.thorough
def test_release_command_does_not_remove_a_pause_that_a_user_sets_concurrently(
    rolling: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    brake(rolling)
    ours, update = pauses(rolling)[-1], rolling.update

    def overtaken(kind: Kind, namespace: str, body: Object) -> Object:
        monkeypatch.undo()
        faults.pause(rolling, "MachineDeployment", WORKERS)
        return update(kind, namespace, body)

    monkeypatch.setattr(rolling, "update", overtaken)
    assert not pause.remove_pause_annotation(rolling, "default", ours)
    assert rolling.is_paused(rolling.pool(WORKERS))


def test_release_removes_brake_annotations_written_by_an_earlier_version(rolling: Person) -> None:
    record = rolling.pool(WORKERS)
    before = dict(record.annotations)
    record.annotations |= {PAUSED_ANNOTATION: "true", "capi-rollout/braked": "jo@desk 2026-01-05 00:03 UTC"}
    release(rolling)
    assert record.annotations == before


@pytest.mark.parametrize(
    ("kind", "value", "marker", "managers", "by"),
    [
        pytest.param("MachineSet", f"{BRAKE_VALUE_PREFIX}jo", None, ["capi-rollout"], "jo", id="ours"),
        pytest.param(
            "MachineSet", f"{BRAKE_VALUE_PREFIX}jo", None, ["kubectl-edit"], "", id="our value, copied by hand"
        ),
        pytest.param(
            "MachineSet", f"{BRAKE_VALUE_PREFIX}jo", None, ["capi-rollout", "kubectl"], "", id="shared by apply"
        ),
        pytest.param("MachineDeployment", "true", None, [], "", id="by hand"),
        pytest.param("MachineDeployment", "true", "jo", ["capi-rollout"], "jo", id="earlier release"),
        pytest.param("MachineDeployment", "true", "jo", ["kubectl-annotate"], "", id="earlier, then again by hand"),
        pytest.param("MachineDeployment", "mine", "jo", [], "", id="earlier, then overwritten"),
        pytest.param("MachineDeployment", None, "jo", [], "", id="earlier, then lifted by hand"),
        pytest.param("MachineSet", "true", "jo", [], "", id="marker inherited from the deployment"),
    ],
)
def test_annotations_and_field_managers_show_whether_the_brake_command_paused_an_object(
    kind: str, value: str | None, marker: str | None, managers: list[str], by: str
) -> None:
    def entry(manager: str, key: str) -> Object:
        return {"manager": manager, "fieldsV1": {"f:metadata": {"f:annotations": {f"f:{key}": {}}}}}

    given = {PAUSED_ANNOTATION: value, "capi-rollout/braked": marker}
    metadata = {
        "annotations": {key: each for key, each in given.items() if each is not None},
        "managedFields": [entry("argocd", "other"), *(entry(each, PAUSED_ANNOTATION) for each in managers)],
    }
    assert read_brake_author({"kind": kind, "metadata": metadata}) == by


def test_field_manager_constant_matches_the_api_clients_user_agent() -> None:
    assert calls._USER_AGENT.partition("/")[0] == FIELD_MANAGER

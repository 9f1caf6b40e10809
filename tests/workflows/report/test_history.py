"""`report` and `runs` read the events of a run, and agree on how many machines it replaced."""

from collections.abc import Callable
from copy import deepcopy
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from guards.core.history import Event, EventsDropped, MachineChanged, MachineState, StepStarted
from guards.kube.access import WORKFLOW
from guards.output import event_log
from guards.output.event_log import EventLog
from guards.output.journal import Journal
from guards.simulator.rehearsals.scenarios import NEW_VERSION, WORKERS
from guards.simulator.simulation import RUN_NAMESPACE
from tests.support.core.builders import after
from tests.support.driver import Killed
from tests.support.status.ended import ended, finish
from tests.support.status.world import RUN, Person, parameters, reader, world
from workflows.live.run import parse_run
from workflows.report.compose import FinishedRunData, build_report, fetch_finished_run
from workflows.report.record import Report
from workflows.report.slots import build_slots
from workflows.status.runs import list_runs

Workflow = dict[str, Any]
PAIRS = [("1", "4"), ("2", "5"), ("3", "6")]


def rolling(**options: Any) -> Person:
    simulation = Person(seed=3, cluster="homelab", workers={WORKERS: 3}, **options)
    simulation.change_pool_spec(WORKERS, version=NEW_VERSION)
    simulation.advance(0 if options else 3)
    return simulation


def stored(simulation: Person) -> Workflow:
    return simulation.get(WORKFLOW, RUN_NAMESPACE, RUN)


def later(workflow: Workflow) -> Report:
    """Return the report after the run's Machines and Lease are gone."""
    return build_report(FinishedRunData(workflow, reader(world("converged")).poll(), (), ()))


def pairs(found: Report) -> list[tuple[str, str]]:
    return [(slot.original_machine[-1:], slot.latest_machine[-1:]) for slot in found.slots if slot.is_replaced]


def counts(simulation: Person) -> set[object]:
    """Return the distinct counts of replaced machines given by `runs`, by `report` and by the run's metric.

    For `report`, this includes its number of rows, and its count after the Machines and Lease are gone.
    """
    found, (listed,) = (
        build_report(fetch_finished_run(reader(simulation))),
        list_runs(simulation, RUN_NAMESPACE, parameters()),
    )
    hook = next(node for node in stored(simulation)["status"]["nodes"].values() if node["templateName"] == "report")
    metric = next(int(row["value"]) for row in hook["outputs"]["parameters"] if row["name"] == "replaced")
    return {listed.replaced, found.replaced, later(stored(simulation)).replaced, len(pairs(found)), metric}


def edited(workflow: Workflow, name: str, edit: Callable[[str], str | None]) -> Workflow:
    """Return a copy of the Workflow with `edit` applied to the output parameter `name` of every Argo node.

    The parameter is removed where `edit` returns None.
    """
    workflow = deepcopy(workflow)
    for node in workflow["status"]["nodes"].values():
        rows = (
            row | {"value": edit(row["value"])} if row["name"] == name else row for row in node["outputs"]["parameters"]
        )
        node["outputs"] = {"parameters": [row for row in rows if row["value"] is not None]}
    return workflow


@pytest.fixture(scope="module")
def rolled(tmp_path_factory: pytest.TempPathFactory) -> Workflow:
    return stored(finish(rolling(), tmp_path_factory.mktemp("rolled")))


@pytest.mark.deep
def test_count_of_replaced_machines_includes_one_that_was_replaced_before_the_runs_first_poll(
    tmp_path: Path,
) -> None:
    simulation = finish(rolling(), tmp_path, queued=150)
    assert pairs(later(stored(simulation))) == [("", "4"), *PAIRS[1:]]
    assert counts(simulation) == {3}


@pytest.mark.deep
def test_report_counts_all_replaced_machines_although_a_killed_pod_lost_its_events(tmp_path: Path) -> None:
    def kill() -> None:
        raise Killed

    simulation = rolling()
    simulation.schedule_when(lambda: simulation.machine(f"{WORKERS}-6") is not None, kill)
    found = later(stored(finish(simulation, tmp_path)))
    assert pairs(found) == [("1", "4"), ("", "5"), ("", "6")]
    assert timedelta(minutes=5) < found.slots[0].downtime < timedelta(minutes=12)
    assert [each.partition(":")[0] for each in found.missing] == ["workers"]
    assert counts(simulation) == {3}


@pytest.mark.deep
def test_number_of_replaced_machines_stays_correct_when_the_event_log_overflows(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(event_log, "EventLog", lambda *_: EventLog(4_000))
    simulation = finish(rolling(), tmp_path)
    assert later(stored(simulation)).missing
    assert counts(simulation) == {3}


@pytest.mark.deep
def test_report_data_does_not_depend_on_the_wording_of_log_lines(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    expected = later(stored(ended("second-failure", tmp_path / "a")))
    note = Journal._add_to_timelines
    monkeypatch.setattr(Journal, "_add_to_timelines", lambda self, now, _: note(self, now, "other words"))
    found = later(stored(ended("second-failure", tmp_path / "b")))
    assert {line.text for line in found.log} == {"other words"}
    assert len(found.slots) == 2
    assert [mark.rule for mark in found.marks] == ["G2"]
    assert found.run.commands
    assert found.model_dump(exclude={"log"}) == expected.model_dump(exclude={"log"})


@pytest.mark.deep
def test_suggested_commands_survive_truncated_argo_node_messages(tmp_path: Path) -> None:
    workflow = stored(ended("second-failure", tmp_path))
    expected = parse_run(workflow).result
    for node in workflow["status"]["nodes"].values():
        node["message"] = node["message"][:40]
    assert expected is not None
    assert expected.commands
    assert parse_run(workflow).result == expected


@pytest.mark.thorough
def test_report_works_for_an_older_workflow_template_without_the_events_output(rolled: Workflow) -> None:
    found = later(edited(rolled, "events", lambda _: None))
    assert (found.run.exit, found.replaced) == (0, 3)
    assert found.log


@pytest.mark.deep
def test_report_counts_replaced_machines_even_if_the_argo_output_parameter_with_that_count_is_missing(
    rolled: Workflow,
) -> None:
    assert later(edited(rolled, "replaced", lambda _: None)).replaced == 3


@pytest.mark.deep
def test_report_is_complete_even_if_the_workflow_lacks_the_timeline_output_parameter(rolled: Workflow) -> None:
    found = later(edited(rolled, "timeline", lambda _: None))
    assert (pairs(found), found.missing) == (PAIRS, ())


@pytest.mark.deep
def test_report_of_an_enforce_mode_run_lists_the_permits_that_it_granted(tmp_path: Path) -> None:
    simulation = finish(rolling(enforce=True), tmp_path, enforce="true")
    found = later(stored(simulation))
    granted = [permit for permit in found.permits if permit.granted]
    assert [(permit.kind, permit.floor) for permit in granted] == [("MachineSet", floor) for floor in (2, 1, 0)]
    assert all(permit.at <= slot.spans[0].since for permit, slot in zip(granted, found.slots, strict=True))
    assert sum(mark.rule == "permit" for mark in found.marks) == len(found.permits)
    assert counts(simulation) == {3}


# -- pairing


def change(second: int, machine: str, state: MachineState) -> MachineChanged:
    """Return a state change of a worker whose pool is the first letter of its name."""
    return MachineChanged(after(second), machine, state, "workers", machine[0])


def paired(*events: Event) -> list[tuple[str, str, MachineState]]:
    return [
        (slot.original_machine, slot.latest_machine, slot.spans[-1].state) for slot in build_slots(events, after(3600))
    ]


def test_report_pairs_a_deleted_machine_only_with_a_new_machine_of_the_same_pool() -> None:
    found = paired(
        change(0, "a-1", MachineState.ABSENT),
        change(1, "b-1", MachineState.ABSENT),
        change(2, "b-2", MachineState.STARTING),
    )
    assert found == [("a-1", "a-1", MachineState.ABSENT), ("b-1", "b-2", MachineState.STARTING)]


def test_report_does_not_pair_a_new_and_a_deleting_machine_that_both_existed_when_the_run_began() -> None:
    found = paired(
        StepStarted(after(0)), change(0, "a-2", MachineState.DELETING), change(0, "a-4", MachineState.STARTING)
    )
    assert found == [("a-2", "a-2", MachineState.DELETING), ("", "a-4", MachineState.STARTING)]


def test_report_treats_a_machine_as_no_longer_down_or_deleting_after_the_step_restarts() -> None:
    found = paired(change(0, "a-1", MachineState.DELETING), change(0, "a-2", MachineState.DOWN), StepStarted(after(9)))
    assert found == [("a-1", "a-1", MachineState.ABSENT), ("a-2", "a-2", MachineState.READY)]


def test_report_does_not_pair_a_deleted_machine_with_a_new_one_across_a_gap_in_the_event_log() -> None:
    gap = EventsDropped(after(5), "machine", 30)
    found = paired(
        change(0, "a-1", MachineState.ABSENT),
        gap,
        change(8, "a-9", MachineState.ABSENT),
        change(9, "a-19", MachineState.STARTING),
    )
    assert found == [("a-1", "a-1", MachineState.UNSEEN), ("a-9", "a-19", MachineState.STARTING)]


@pytest.mark.deep
def test_extra_machine_of_a_stalled_rollout_succeeds_the_first_removed_one(tmp_path):
    simulation = Person(seed=3, cluster="homelab", workers={WORKERS: 3}, enforce=True)
    simulation.admission.has_binding = False
    simulation.change_pool_spec(WORKERS, config="2", max_surge=1, max_unavailable=0)
    simulation.advance(3600)
    simulation.admission.has_binding = True
    simulation.change_pool_spec(WORKERS, max_surge=0, max_unavailable=1)
    found = later(stored(finish(simulation, tmp_path, enforce="true")))
    assert pairs(found) == PAIRS
    assert [slot.is_ready for slot in found.slots] == [True] * 3

"""Tests that the CLI can read the finished Workflows and Leases that earlier releases of this project wrote.

`recorded/runs-<commit>.json` holds what the steps at that commit wrote while they supervised a simulated cluster.
"""

import json
from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from guards.core.history import MachineState
from guards.core.model import Machine
from guards.kube.argo.nodes import get_output
from guards.kube.lease.annotations import parse_lease_state
from guards.kube.migrations.log import events_from_log
from tests.support.core.builders import machine
from tests.support.status.ended import report
from workflows.live.run import parse_run
from workflows.report.record import Line, Report, Slot
from workflows.report.slots import build_slots as slots_of

NOON = datetime(2026, 1, 31, 12, 0, tzinfo=UTC)
RELEASES = ("5176d21", "86dd1b7")
PAUSE = ("kubectl -n default annotate machinedeployment homelab-workers cluster.x-k8s.io/paused=true",)


def recorded(release: str, name: str) -> Any:
    return json.loads((Path(__file__).parent / "recorded" / f"runs-{release}.json").read_text(encoding="utf-8"))[name]


def pairs(found: Report) -> list[tuple[str, str]]:
    return [(slot.original_machine[-1:], slot.latest_machine[-1:]) for slot in found.slots if slot.is_replaced]


@pytest.mark.parametrize("release", RELEASES)
def test_commands_in_legacy_failure_message_are_parsed_into_a_field(release: str) -> None:
    run = report(recorded(release, "second-failure")["workflow"]).run
    assert (run.exit, run.commands) == (3, PAUSE)
    assert run.reason.endswith("[G2]")


@pytest.mark.parametrize("release", RELEASES)
def test_suggested_pause_commands_are_recovered_from_a_lease_written_by_an_earlier_release(release: str) -> None:
    last = parse_lease_state(recorded(release, "second-failure")["lease"]).last_run
    assert last is not None
    assert (last.exit, last.pause_commands) == (3, PAUSE)
    assert last.message.endswith("[G2]")


def test_report_lists_the_machines_and_permits_of_an_enforce_mode_run_from_an_earlier_release() -> None:
    found = report(recorded("de0afab", "enforced")["workflow"])
    assert (found.run.exit, found.replaced, found.replacements, found.missing) == (0, 3, (), ())
    assert (pairs(found), sum(each.granted for each in found.permits)) == ([("1", "4"), ("2", "5"), ("3", "6")], 3)


def test_report_gives_no_count_of_replaced_machines_for_an_old_workflow_that_stored_no_log() -> None:
    found = report(recorded("5176d21", "second-failure")["workflow"])
    assert (found.replaced, found.slots) == (None, ())
    assert found.missing


@pytest.mark.parametrize("newer_template", [False, True])
def test_report_counts_a_replaced_machine_that_an_older_version_of_this_tool_failed_to_count(
    newer_template: bool,
) -> None:
    """With a newer WorkflowTemplate and an older image, the `events` output is present but has its empty default."""
    workflow = recorded("86dd1b7", "late-start")["workflow"]
    nodes = workflow["status"]["nodes"].values()
    for node in nodes if newer_template else ():
        node["outputs"]["parameters"].append({"name": "events", "value": "[]"})
    assert [value for node in nodes if (value := get_output(node, "replaced"))] == ["2"]
    found = report(workflow)
    assert pairs(found) == [("", "4"), ("2", "5"), ("3", "6")]
    assert parse_run(workflow).replaced_count == found.replaced == 3
    assert found.missing == ()


def test_report_lists_replaced_machines_and_api_outages_from_a_log_written_by_an_older_release() -> None:
    found = report(recorded("86dd1b7", "blind")["workflow"])
    assert (pairs(found), found.replaced) == ([("1", "4"), ("2", "5"), ("3", "6")], 3)
    assert [slot.downtime for slot in found.slots if slot.scope == "control-plane"] == [timedelta(0)] * 3
    assert [mark.rule for mark in found.marks] == ["G4"] * 4


def test_report_names_the_violated_rule_of_a_run_that_failed_under_an_older_version_of_this_tool() -> None:
    found = report(recorded("86dd1b7", "second-failure")["workflow"])
    assert [slot.spans[-1].state for slot in found.slots] == [MachineState.STARTING, MachineState.DOWN]
    assert [(mark.rule, mark.grave, "kubectl" in mark.what) for mark in found.marks] == [("G2", True, False)]


# -- timeline lines


def counted(minute: float, available: int, deleting: str = "none", down: str = "none", scope: str = "workers") -> Line:
    """Return a timeline line with machine counts, in the format that the release at commit 86dd1b7 wrote."""
    sizes = [0 if names == "none" else len(names.split(", ")) for names in (deleting, down)]
    text = f"{scope}: {available}/3 available, deleting {sizes[0]} ({deleting}), notReady {sizes[1]} ({down})"
    return Line(at=NOON + timedelta(minutes=minute), step="workers", text=text)


def waits(minute: float, text: str) -> Line:
    return Line(at=NOON + timedelta(minutes=minute), step="workers", text=f"  workers: waiting for {text}")


def slots(lines: list[Line], ended_at: datetime, present: Iterable[Machine] = ()) -> tuple[Slot, ...]:
    return slots_of(events_from_log([(line.at, line.text) for line in lines], NOON)[0], ended_at, present)


def told(*said: Line) -> list[list[tuple[str, MachineState, float]]]:
    """Parse legacy timeline lines and return, per replica, each period's machine, state and length in minutes.

    The run is assumed to end after an hour.
    """
    found = slots(list(said), NOON + timedelta(hours=1))
    return [[(s.machine, s.state, s.duration / timedelta(minutes=1)) for s in slot.spans] for slot in found]


def test_report_pairs_each_new_machine_with_the_one_it_replaced_in_a_log_from_an_earlier_release() -> None:
    found = told(
        counted(0, 3), counted(1, 2, "w-1"), counted(3, 2), counted(4, 2, down="w-4"), counted(10, 3),
        counted(11, 2, "w-2", "w-2"),
    )  # fmt: skip
    assert found == [
        [
            ("w-1", MachineState.DELETING, 2),
            ("w-1", MachineState.ABSENT, 1),
            ("w-4", MachineState.STARTING, 6),
            ("w-4", MachineState.READY, 50),
        ],
        [("w-2", MachineState.DELETING, 49)],
    ]


def test_legacy_log_parser_treats_a_new_machine_as_the_replacement_of_the_one_that_is_already_gone() -> None:
    found = told(counted(0, 3), counted(1, 1, "w-1, w-2"), counted(2, 1, "w-1"), counted(3, 1, "w-1", "w-1, w-4"))
    assert [place[-1][0] for place in found] == ["w-1", "w-4"]


def test_report_does_not_mistake_an_old_machine_that_goes_down_for_a_new_machine() -> None:
    found = told(counted(0, 3), counted(1, 2, "w-1"), counted(2, 2), counted(3, 1, down="w-3"), counted(4, 2))
    assert found[1] == [("w-3", MachineState.DOWN, 1), ("w-3", MachineState.READY, 56)]
    assert found[0][-1] == ("w-1", MachineState.ABSENT, 58)


def test_new_machine_that_fails_after_being_ready_is_parsed_as_down_from_an_old_log() -> None:
    found = told(counted(0, 2, "w-1"), counted(1, 2, down="w-4"), counted(2, 3), counted(3, 2, down="w-4"))
    assert [state for _, state, _ in found[0]] == [
        MachineState.DELETING,
        MachineState.STARTING,
        MachineState.READY,
        MachineState.DOWN,
    ]


def test_machines_do_not_count_as_down_during_an_api_outage_in_the_log_of_an_earlier_release() -> None:
    unseen = Line(at=NOON, step="workers", text="  workers: cannot be seen, not counted as down: w-1, w-2 [G4]")
    lines = [counted(0, 3, down="w-1, w-2"), unseen, counted(1, 3, down="w-2"), counted(2, 3)]
    places = slots(lines, NOON + timedelta(hours=1))
    assert [[span.state for span in place.spans] for place in places] == [[MachineState.UNSEEN, MachineState.READY]] * 2
    assert [place.downtime for place in places] == [timedelta(0)] * 2


def test_machine_keeps_its_state_when_an_old_runs_log_omits_it_from_a_truncated_list() -> None:
    found = told(counted(0, 2, "w-1"), counted(1, 2, "w-8, w-9 and 7 more"))
    assert found[0] == [("w-1", MachineState.DELETING, 60)]


def test_report_infers_replacements_from_the_machines_if_part_of_the_runs_log_is_missing() -> None:
    """w-4 replaced w-1, w-5 replaced a machine whose deletion is not in the timeline, and w-6 is starting."""
    new = [
        machine(f"w-{n}", created_at=NOON + timedelta(minutes=at), ready_since=NOON + timedelta(minutes=at + 5))
        for n, at in ((4, 10), (5, 20), (6, 30))
    ]
    cut = Line(at=None, step="workers", text="… lines left out: 9 …")
    lines = [counted(0, 3), counted(1, 2, "w-1"), cut, counted(31, 2, down="w-6"), counted(35, 3)]
    found = slots(lines, NOON + timedelta(hours=1), new)
    assert [(slot.original_machine, slot.latest_machine, slot.is_ready) for slot in found] == [
        ("w-1", "w-4", True), ("", "w-5", True), ("", "w-6", True),
    ]  # fmt: skip
    assert [slot.spans[-1].since for slot in found] == [NOON + timedelta(minutes=at) for at in (15, 25, 35)]


def test_reason_for_a_slow_machine_deletion_is_extracted_from_a_legacy_timeline_line() -> None:
    drain = "MachineDeployment w: 1 deleting (w-1: DrainingNode: not completed (Node w-1)), 1 outdated (w-2)"
    (place,) = slots([counted(0, 2, "w-1"), waits(0, drain), counted(5, 2)], NOON + timedelta(hours=1))
    assert [(span.state, span.waits_for) for span in place.spans] == [
        (MachineState.DELETING, "DrainingNode: not completed"), (MachineState.ABSENT, ""),
    ]  # fmt: skip


def test_report_does_not_guess_which_machine_replaced_which_across_a_gap_in_the_log() -> None:
    cut = Line(at=None, step="workers", text="… lines left out: 9 …")
    found = told(counted(1, 2, "w-1"), cut, counted(30, 2, "w-3"), counted(31, 2), counted(32, 2, down="w-6"))
    assert [place[-1][:2] for place in found] == [("w-1", MachineState.UNSEEN), ("w-6", MachineState.STARTING)]


def test_report_shows_a_machine_once_even_if_a_log_from_an_older_release_lists_it_twice() -> None:
    assert len(told(*(counted(0, 2, "cp-1", scope=scope) for scope in ("cluster", "control-plane")))) == 1

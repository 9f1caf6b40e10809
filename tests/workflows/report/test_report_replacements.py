"""Tests that `report` lists when each machine replacement began and finished, and which ones were left unfinished."""

from dataclasses import replace
from pathlib import Path

import pytest

from guards.core.history import ReplacementChanged
from guards.core.replacements import Cause, Replacement, ReplacementRecords
from guards.kube.argo.history import History
from guards.simulator import faults
from guards.simulator.rehearsals.scenarios import WORKERS
from tests.support.core.builders import after
from tests.support.status.ended import finish
from tests.workflows.report.test_history import later, rolling, stored
from workflows.report.compose import reconstruct_replacements
from workflows.report.text import render_text

OPENED = ReplacementChanged(after(1), True, "w-1", "workers/w", "permit")
CLOSED = replace(OPENED, at=after(2), open=False, successor="w-4")
RECORD = Replacement(
    name="w-1", pool_key="workers/w", cause=Cause.PERMIT, opened_at=after(1), removal_started_at=after(1)
)


@pytest.mark.deep
def test_report_shows_each_machine_replacement_as_finished_only_after_its_soak_time(tmp_path: Path) -> None:
    found = later(stored(finish(rolling(enforce=True), tmp_path, enforce="true", canary='{"": {"soak": "5m"}}')))
    assert [(each.name, each.successor) for each in found.replacements] == [
        (s.original_machine, s.latest_machine) for s in found.slots
    ]
    for each, slot in zip(found.replacements, found.slots, strict=True):
        assert each.opened_at <= slot.spans[0].since
        assert (each.closed_at - slot.spans[-1].since).total_seconds() >= 295
        assert each.left_open is False
    assert sum(mark.rule == "replacement" for mark in found.marks) == 6


@pytest.mark.deep
def test_report_of_a_failed_run_lists_its_unfinished_machine_replacements(tmp_path: Path) -> None:
    simulation = rolling(enforce=True)
    faults.add_stuck_hook(simulation, f"{WORKERS}-1")
    found = later(stored(finish(simulation, tmp_path, enforce="true", workersTimeout="10m")))
    assert [(each.name, each.closed_at, each.left_open) for each in found.replacements] == [
        (f"{WORKERS}-1", None, True)
    ]
    assert f"left open: replacement of {WORKERS}-1" in list(render_text(found))[-1]


@pytest.mark.parametrize(
    ("past", "records", "failed", "expected"),
    [
        (History((CLOSED,), ()), (), True, [(None, after(2), False)]),
        (History((), ()), (RECORD,), True, [(None, None, True)]),
        (History((), ()), (replace(RECORD, opened_at=after(9)),), True, []),
        (History((OPENED,), ()), (), False, [(after(1), None, False)]),
        (History((OPENED,), ("a pod was killed",)), (), True, [(after(1), None, False)]),
        (History((OPENED,), ("a pod was killed",)), (RECORD,), True, [(after(1), None, True)]),
        (History((OPENED, CLOSED, OPENED), ()), (), True, [(after(1), after(2), False), (after(1), None, True)]),
    ],
    ids=["inherited", "inherited and open", "of a later run", "closed by hand", "lost", "lost but stored", "twice"],
)
def test_report_lists_a_machine_replacement_even_if_its_start_or_end_event_is_missing(
    past: History, records: tuple[Replacement, ...], failed: bool, expected: list
) -> None:
    found = reconstruct_replacements(past, ReplacementRecords(records), after(5), failed=failed)
    assert [(each.opened_at, each.closed_at, each.left_open) for each in found] == expected

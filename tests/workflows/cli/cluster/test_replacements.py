"""Tests of `status`, `explain`, `watch`, `plan` and `stop` while a machine's replacement is unfinished."""

import shlex
from pathlib import Path
from typing import Any

import pytest

from guards.core.request_record import Ending
from guards.kube.lease.requests import update_request_record
from guards.simulator import faults
from tests.support.cli.enforced import FIRST, SECOND, Enforced, commands_in
from tests.support.cli.fakeapi import status
from tests.support.cli.fixtures import Run
from tests.support.cli.guarded import CHECKS, SEEN, apply, supervise
from tests.support.core.builders import parameters
from tests.support.core.requests import recorded
from tests.support.simulator import permit_edits
from tests.support.status.screens import SCHEMA
from tests.support.status.world import RUN
from tests.workflows.cli.cluster.test_fleet import configure, states
from workflows.live.output.document import Status
from workflows.status.show import describe_changes

pytestmark = pytest.mark.thorough

LAST = f"{SECOND}-2"


def replacements(lab: Enforced) -> list[tuple[str, str]]:
    found = lab.document("status")
    SCHEMA.validate(found)
    return [(each["name"], each["waitingFor"]) for each in found["gate"]["replacements"]]


def insights(lab: Enforced, rule: str, verb: str = "status") -> list[dict[str, Any]]:
    return [each for each in lab.document(verb)["insights"] if each["rule"] == rule]


def fail_after_the_last_machine(lab: Enforced, minutes: float = 45, **options: Any) -> None:
    lab.commit(SECOND)
    pool = lab.person.pool(SECOND)
    supervise(lab, minutes, lambda: not all(m.up_to_date for m in lab.person.machines(pool)), **options)


def fail_after_the_first_machine(lab: Enforced, minutes: float = 30) -> None:
    lab.commit(FIRST)
    supervise(lab, minutes, lambda: lab.person.find("Machine", f"{FIRST}-1") is not None)


@pytest.mark.deep
def test_status_and_explain_show_check_results_from_the_active_run(lab: Enforced) -> None:
    fail_after_the_first_machine(lab)
    assert replacements(lab) == [(f"{FIRST}-1", "check storage (failing)")]
    for verb in ("status", "explain"):
        text = " ".join(lab.cli(verb).stdout.split())
        assert "check storage (failing)" in text
        assert "not been evaluated" not in text
    assert [(each["level"], each["commands"]) for each in insights(lab, "check")] == [("info", [])]
    assert not any("not been evaluated" in each["what"] for each in insights(lab, "check", "plan"))


@pytest.mark.deep
def test_status_shows_replacement_waiting_only_for_soak_time_once_its_health_check_has_passed(lab: Enforced) -> None:
    lab.commit(FIRST)
    supervise(lab, 30, lambda: True, canary='{"": {"soak": "2h"}}')
    ((_, waiting_for),) = replacements(lab)
    assert "soak time" in waiting_for
    assert "check" not in waiting_for


def test_unfinished_replacement_blocks_the_next_machine_even_when_no_run_is_active(lab: Enforced) -> None:
    fail_after_the_first_machine(lab)
    lab.person.drop_workflow(RUN)
    assert replacements(lab) == [(f"{FIRST}-1", "check storage")]
    assert [each["rule"] for each in lab.document("status")["gate"]["pending"]] == ["check"]
    opened = lab.cli("gate", "open", "--machine", f"{FIRST}-2", "--reason", "x", "--dry-run")
    assert "[replacement]" in opened.stderr


@pytest.mark.parametrize("readable", [True, pytest.param(False, marks=pytest.mark.deep)])
def test_rollout_is_not_reported_as_complete_until_its_last_replacement_has_finished(
    lab: Enforced, run: Run, folder: Path, readable: bool
) -> None:
    fail_after_the_last_machine(lab)
    assert "submit" in lab.cli("stop").stdout
    lab.person.drop_workflow(RUN)
    if not readable:
        lab.template = status(403, "forbidden")
    assert "No rollout is in progress" not in lab.cli("explain").stdout
    assert lab.document("plan")["decision"] != "converged"
    (insight,) = insights(lab, "replacement")
    submit, close = insight["commands"]
    assert insight["level"] == "warning"
    assert " submit " in submit
    assert close in lab.cli("explain").stdout
    configure(folder, "homelab")
    assert states(run("status", "--all", "-o", "json").stdout) == [("homelab", "held")]

    assert run(*shlex.split(close)[1:], "--yes").exit_code == 0
    assert (replacements(lab), insights(lab, "replacement")) == ([], [])
    assert len(insights(lab, "stopped")) == 1  # it holds the next commit
    assert states(run("status", "--all", "-o", "json").stdout) == [("homelab", "degraded")]


@pytest.mark.deep
def test_status_stops_listing_a_finished_replacement_even_if_its_workflow_was_deleted(
    lab: Enforced,
) -> None:
    lab.commit(FIRST)
    supervise(lab, 5, checks="")
    lab.person.drop_workflow(RUN)
    update_request_record(lab.person, parameters(), lambda _: recorded(Ending.LOST_POD))  # or it counts as stopped
    assert [(each["level"], each["commands"]) for each in insights(lab, "replacement")] == [("info", [])]
    lab.person.advance(3600)
    assert replacements(lab) == []


@pytest.mark.deep
def test_status_suggests_submitting_a_run_if_a_machine_was_deleted_while_no_run_was_active(lab: Enforced) -> None:
    lab.commit(SECOND)
    assert supervise(lab, 120, lambda: True).exit == 0
    lab.person.drop_workflow(RUN)
    faults.delete(lab.person, f"{FIRST}-1")
    lab.person.advance(3600)
    apply(lab, checks=CHECKS)
    (insight,) = insights(lab, "replacement")
    assert [" submit " in command for command in insight["commands"]] == [True]


@pytest.mark.deep
def test_watch_prints_when_a_machine_replacement_is_waiting_and_when_it_finishes(lab: Enforced) -> None:
    fail_after_the_last_machine(lab)
    before = Status.model_validate(lab.document("status") | {"insights": []})
    assert f"replacement of {LAST}  waits for check storage (failing)" in describe_changes(None, before)
    permit_edits.patch(lab.person, replacements={})
    assert f"replacement of {LAST}  closed" in describe_changes(
        before, Status.model_validate(lab.document("status") | {"insights": []})
    )


@pytest.mark.deep
def test_status_warns_of_a_long_failing_health_check_and_offers_to_retry_the_successor(lab: Enforced) -> None:
    fail_after_the_first_machine(lab, 75)
    (insight,) = insights(lab, "check")
    retry, stop = insight["commands"]
    assert insight["level"] == "warning"
    assert SEEN in insight["what"]
    assert retry.endswith(f" --replace {FIRST}-4 --data-exists-elsewhere")
    assert commands_in(lab.cli("explain").stdout) == [retry, stop, retry]  # for a bad spec, and for a bad host


@pytest.mark.deep
@pytest.mark.parametrize(("minutes", "estimated"), [(30, True), (100, False)])
def test_status_shows_no_time_estimate_once_a_health_check_has_been_failing_for_a_long_time(
    lab: Enforced, minutes: int, estimated: bool
) -> None:
    lab.commit(FIRST)
    supervise(lab, minutes, lambda: lab.person.find("Machine", f"{FIRST}-2") is not None)
    assert (lab.document("status")["left"] is not None) is estimated


@pytest.mark.deep
def test_run_suspended_for_a_failing_check_is_not_shown_as_waiting_for_a_window(lab: Enforced) -> None:
    fail_after_the_last_machine(lab, 240, slot=True)
    lab.person.advance(60)
    found = lab.document("status")["run"]
    assert (found["step"], found["suspendedFor"]) == ("wait", "check")
    assert not any("window" in lab.cli(verb).stdout for verb in ("status", "explain", "runs"))
    commands = [command for each in insights(lab, "check") for command in each["commands"]]
    assert any("gate skip" in command and LAST in command for command in commands)


@pytest.mark.deep
def test_explain_lists_an_open_replacement_once_after_a_stop(lab: Enforced) -> None:
    lab.commit(FIRST)
    old = f"{FIRST}-1"
    supervise(lab, 30, lambda: lab.person.find("Machine", old) is not None)
    lab.cli("stop")
    lab.person.drop_workflow(RUN)
    text = lab.cli("explain").stdout
    assert text.splitlines()[0].endswith("[stopped]")
    assert text.partition("Details:")[2].count(f"replacement of {old}") == 1

"""The report of a finished run, built from its Workflow, Lease and Events.

Update the golden files: UPDATE_GOLDEN=1 python -m pytest --deep tests/workflows/report/test_report.py
"""

import os
import re
from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from html.parser import HTMLParser
from pathlib import Path
from typing import Any

import pytest

from guards.core.history import MachineChanged, MachineState
from guards.core.lease_state import Action, LeaseState, RemediationRecord
from guards.core.lease_state import ActionState as Known
from guards.kube.access import EVENT, LEASE
from guards.kube.errors import Forbidden
from tests.support.status.ended import ended
from tests.support.status.world import RUN, Person, node, put, reader, run, world
from workflows.report.compose import FinishedRunData, NoFinishedRun, build_report, fetch_finished_run
from workflows.report.markdown import render_markdown
from workflows.report.page import render_page
from workflows.report.record import Report, Slot
from workflows.report.slots import build_slots
from workflows.report.text import render_text

GOLDEN = Path(__file__).parent / "golden"
UPDATE = os.environ.get("UPDATE_GOLDEN") == "1"
NOON = datetime(2026, 1, 31, 12, 0, tzinfo=UTC)
NASTY = '</text><script>alert("1")</script>&|`*'


def report(simulation: Person, name: str = "") -> Report:
    return build_report(fetch_finished_run(reader(simulation), name))


@pytest.mark.thorough
@pytest.mark.parametrize(
    "scenario",
    [
        "healthy",
        "second-failure",
        *(pytest.param(name, marks=pytest.mark.deep) for name in ("stuck-drain", "thirteen", "blind")),
    ],
)
def test_text_and_markdown_reports_match_golden_file(scenario: str, tmp_path: Path) -> None:
    found = report(ended(scenario, tmp_path))
    text = "\n".join([*render_text(found), "", "markdown:", *render_markdown(found), ""])
    path = GOLDEN / f"report-{scenario}.txt"
    if UPDATE:
        path.write_text(text, encoding="utf-8")
    assert path.exists(), f"{path} is missing; write it with UPDATE_GOLDEN=1 and read it"
    assert text == path.read_text(encoding="utf-8")


# -- data left by a finished run


def finished(**outputs: str) -> dict[str, Any]:
    times = {"startedAt": "2025-12-31T23:58:00Z", "finishedAt": "2026-01-01T00:04:00Z"}
    return run("Succeeded", node("workers", "Succeeded", **outputs) | times, node("report", "Succeeded") | times)


def of(workflow: dict[str, Any]) -> Report:
    """Return the report of the workflow as a run that started in the last minutes of a year."""
    metadata = workflow["metadata"] | {"uid": "u-1", "creationTimestamp": "2025-12-31T23:57:00Z"}
    return build_report(FinishedRunData(workflow | {"metadata": metadata}, reader(world("converged")).poll(), (), ()))


def test_log_timestamps_without_a_year_get_the_right_year_when_a_run_spans_new_year() -> None:
    found = of(finished(timeline="12-31 23:59:00 one\n01-01 00:01:00 two"))
    assert [line.at and line.at.year for line in found.log] == [2025, 2026]


def test_truncated_or_lost_timeline_is_listed_as_missing() -> None:
    assert of(finished(timeline="… lines left out: 7 …")).missing == ("workers: … lines left out: 7 …",)
    assert "killed" in of(finished()).missing[0]


def test_report_timeline_includes_the_runs_remediation_actions_and_kubernetes_warning_events() -> None:
    simulation = world("converged")
    deleting = "01-05 00:00:00 workers: 2/3 available, deleting 1 (w-1), notReady 0 (none)"
    workflow = finished(timeline=deleting)
    workflow["status"]["finishedAt"] = "2026-01-05T01:00:00Z"
    uid = put(simulation, workflow)
    for name, kind, by in (("a", "Warning", "kubelet"), ("b", "Normal", "kubelet"), ("c", "Warning", "capi-rollout")):
        simulation.create(EVENT, "default", event(name, kind, by, simulation.now()))
    of_another = event("d", "Warning", "kubelet", simulation.now())
    simulation.create(EVENT, "default", of_another | {"regarding": of_another["regarding"] | {"name": "another"}})
    left = fetch_finished_run(reader(simulation))
    act = RemediationRecord(
        Action.REBOOT, "w-1", "m-1", simulation.now(), uid, "p-1", 2, Known.PROVEN, evidence="stuck for 30m"
    )
    left = replace(
        left,
        situation=replace(left.situation, lease_state=LeaseState(remediations=(act, replace(act, run_uid="another")))),
    )
    assert [mark.what.partition(" at ")[0] for mark in build_report(left).marks] == ["reboot of w-1", "w-1: Because: a"]


def event(name: str, kind: str, by: str, at: datetime) -> dict[str, Any]:
    return {
        "apiVersion": "events.k8s.io/v1", "kind": "Event", "metadata": {"name": name, "namespace": "default"},
        "eventTime": f"{at:%Y-%m-%dT%H:%M:%S.%fZ}", "reportingController": by, "type": kind, "reason": "Because",
        "note": name, "regarding": {"kind": "Machine", "name": "w-1", "namespace": "default"},
    }  # fmt: skip


def test_report_notes_missing_data_if_reading_the_lease_and_events_is_forbidden(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    simulation = world("converged")
    put(simulation, finished(timeline="01-05 00:00:00 all good"))
    listed, got = simulation.list, simulation.get

    def refuse(method: Callable[..., Any], refused: object) -> Callable[..., Any]:
        def ask(kind: object, *rest: Any) -> Any:
            if kind is refused:
                raise Forbidden(f"{kind} is forbidden")
            return method(kind, *rest)

        return ask

    monkeypatch.setattr(simulation, "list", refuse(listed, EVENT))
    monkeypatch.setattr(simulation, "get", refuse(got, LEASE))
    assert [each.rpartition(": ")[2] for each in report(simulation).missing] == [
        "Lease is forbidden",
        "Event is forbidden",
    ]


def test_report_fails_with_a_suggested_command_if_the_workflow_is_missing_or_still_running() -> None:
    simulation = world("converged")
    with pytest.raises(NoFinishedRun, match=r"homelab.* Next: capi-rollout"):
        report(simulation)
    put(simulation, run("Running", node("workers", "Running")))
    with pytest.raises(NoFinishedRun, match=rf"run {RUN} .* Next: capi-rollout watch"):
        report(simulation, RUN)


@pytest.mark.thorough
def test_status_message_of_deleted_workflow_is_read_from_lease(tmp_path: Path) -> None:
    simulation = ended("second-failure", tmp_path)
    simulation.drop_workflow(RUN)
    with pytest.raises(NoFinishedRun, match=rf"{RUN} ended at .* with exit code 3: workers: 2 machines are not Ready"):
        report(simulation, RUN)


def test_report_lines_fit_the_terminal_width_except_for_kubectl_commands() -> None:
    brake = {"reason": "3 down [G2].", "commands": ("kubectl annotate this x=true", "kubectl annotate that x=true")}
    found = of(finished(timeline="12-31 23:59:00 workers: 2/3 available, deleting 1 (w-1), notReady 0 (none)"))
    found = found.model_copy(update={"run": found.run.model_copy(update=brake)})
    wide = [line.strip() for line in render_text(found, 30) if len(line) > 30]
    assert wide == ["kubectl annotate this x=true", "kubectl annotate that x=true"]
    assert "longest for: deleting, 5m" in "".join(render_text(found, 30)), "and nothing is cut off"


# -- the HTML page


class Tags(HTMLParser):
    def __init__(self, text: str) -> None:
        super().__init__()
        self.found: list[str] = []
        self.attributes: list[tuple[str, str | None]] = []
        self.feed(text)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.found.append(tag)
        self.attributes += attrs


def hostile() -> Report:
    """Return a report with an injection payload in every field that third parties can write."""
    found = of(finished(summary=NASTY, timeline=f"12-31 23:59:00 {NASTY} [G6]\n{NASTY}"))
    spans = build_slots([MachineChanged(NOON, "w-1", MachineState.DELETING, "workers")], NOON + timedelta(hours=1))[
        0
    ].spans
    named = Slot(
        scope=NASTY, spans=tuple(span.model_copy(update={"machine": NASTY, "waits_for": NASTY}) for span in spans)
    )
    step = found.steps[0].model_copy(update={"name": NASTY})
    return found.model_copy(update={"slots": (named,), "cluster": NASTY, "steps": (step,)})


def test_untrusted_text_is_escaped_in_html_report() -> None:
    text = render_page(hostile())
    tags = Tags(text)
    assert "script" not in tags.found
    assert text.count("&lt;script&gt;") >= 8
    assert not [name for name, _ in tags.attributes if name.startswith("on") or name in ("src", "href")]
    assert any(NASTY in (value or "") for name, value in tags.attributes if name == "title")


def test_untrusted_text_is_escaped_in_markdown_report() -> None:
    text = "\n".join(render_markdown(hostile()))
    assert not re.search(r"(?<!\\)[<>*]", text)
    rows = [line for line in text.splitlines() if line.startswith("| ")]
    assert {len(re.findall(r"(?<!\\)\|", row)) for row in rows} == {7}


def test_html_timeline_draws_a_visible_bar_for_a_machine_that_went_down_at_the_very_end() -> None:
    last = build_slots([MachineChanged(NOON, "w-1", MachineState.DOWN, "workers")], NOON)
    text = render_page(hostile().model_copy(update={"slots": last}))
    assert '<i class="down" style="left:100.0%;width:0.00%"' in text
    assert ".track i.down { min-width: 8px; }" in text
    assert "<thead>" in text, "the heading of the table is on each printed page"

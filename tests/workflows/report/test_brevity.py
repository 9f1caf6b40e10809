"""By default a report has the machines, the waits that cost time and one failure, in 30 lines for six machines.

Update the golden files: UPDATE_GOLDEN=1 python -m pytest --deep tests/workflows/report/test_brevity.py
"""

import json
from dataclasses import replace
from datetime import timedelta

import pytest
from typer.testing import CliRunner

from guards.core.verdict import collect_remedies
from guards.kube.argo.nodes import get_output
from guards.runner.follower import report_nodes
from guards.shared.messages.log_tail import flatten_hook_message, tail_hook_log
from tests.support.hooks.argo import AFTER, BEFORE
from tests.support.rollouts.lab import canary
from tests.support.status.ended import report
from tests.support.status.enforced import finished, homelab
from tests.workflows.report.test_report import GOLDEN, UPDATE
from tests.workflows.status.test_earlier_releases import recorded
from workflows.cli import app
from workflows.live.hook_log import HookLog
from workflows.report.markdown import render_markdown
from workflows.report.page import render_page
from workflows.report.record import Mark, Report
from workflows.report.summary import group_delays
from workflows.report.text import render_text

BOTH_SCOPES = (
    "control-plane: all 3 machines are up to date, available and stable · "
    "workers: all 3 machines are up to date, available and stable"
)
LOG = HookLog(hook="afterMachine hook check-disk", lines=("checking w-6", "w-6 is Ready, but has no usable disk"))


@pytest.fixture(scope="module")
def healthy() -> Report:
    lab = homelab({})
    lab.nudges = False
    return report(finished(lab))


@pytest.fixture(scope="module")
def failed_hook() -> Report:
    lab = homelab()
    lab.fail(AFTER, "w-3")
    return report(finished(lab)).model_copy(update={"hook_log": LOG})


@pytest.mark.deep
@pytest.mark.parametrize("name", ["healthy", "failed_hook"])
def test_report_of_six_machines_matches_golden_file_and_has_at_most_30_lines(
    name: str, request: pytest.FixtureRequest
) -> None:
    found = request.getfixturevalue(name)
    text, path = "\n".join([*render_text(found), ""]), GOLDEN / f"enforced-{name.replace('_', '-')}.txt"
    if UPDATE:
        path.write_text(text, encoding="utf-8")
    assert text == path.read_text(encoding="utf-8")
    assert len(found.slots) == 6
    assert max(len(list(render_text(found, width))) for width in (80, 100, 200)) <= 30


@pytest.mark.thorough
@pytest.mark.parametrize("width", [80, 100, 200])
@pytest.mark.parametrize("in_message", [False, True])
def test_long_hook_log_stays_text_and_within_30_lines(failed_hook: Report, width: int, in_message: bool) -> None:
    raw = (
        "\x1b[31m<script> ``` a line of the log that goes on and on, and on, and on, and further on\n" * 50
        + "no disk\n"
    )
    (cause,) = failed_hook.causes
    if in_message:
        cause = replace(cause, text=cause.text.replace("exit code 1)", flatten_hook_message(f"x (exit code 1): {raw}")))
    log = LOG.model_copy(update={"lines": tail_hook_log(raw)})
    found = failed_hook.model_copy(update={"causes": (cause,), "hook_log": log})
    text = list(render_text(found, width))
    assert len(text) <= 30
    assert all(line.isprintable() for line in text)
    assert " ".join(" ".join(text).split()).count("no disk") == 1
    assert "<script>" not in render_page(found)
    assert not [line for line in render_markdown(found) if "<script>" in line and not line.startswith("    ")]


@pytest.mark.deep
def test_verdict_covers_every_scope(healthy: Report) -> None:
    assert (healthy.run.sentence, healthy.replaced) == (BOTH_SCOPES, 6)


def test_verdict_of_an_earlier_release_is_the_one_that_its_exit_handler_wrote() -> None:
    workflow = recorded("86dd1b7", "late-start")["workflow"]
    assert report(workflow).run.sentence == get_output(report_nodes(workflow)[-1], "summary") == BOTH_SCOPES


@pytest.mark.deep
def test_verdict_of_a_rehearsal_covers_every_scope() -> None:
    result = CliRunner().invoke(app, ["rehearse", "healthy", "-o", "json"])
    assert json.loads(result.stdout)["sentence"] == BOTH_SCOPES


@pytest.mark.deep
def test_everything_has_each_event_and_each_remedy(failed_hook: Report) -> None:
    text = " ".join(" ".join(render_text(failed_hook, everything=True)).split())
    commands = [command for remedy in collect_remedies(failed_hook.causes) for command in remedy.commands]
    events = [mark.what for mark in failed_hook.marks if not mark.grave]
    assert len(commands) > 2
    assert len(events) > 30
    assert [each for each in (*commands, *events) if each not in text] == []
    assert "<details open>" in render_page(failed_hook, everything=True)
    assert "<details open>" not in render_page(failed_hook)


@pytest.mark.deep
def test_notices_beyond_the_limit_are_counted(healthy: Report) -> None:
    acts = tuple(Mark(at=healthy.began_at, what=f"reboot of w-{number}", rule="act") for number in range(40))
    found = list(render_text(healthy.model_copy(update={"marks": acts})))
    shown = sum("reboot of" in line for line in found)
    assert (len(found), found[-1]) == (30, f"{41 - shown} more events: add --all")


@pytest.mark.thorough
def test_a_removal_without_a_permit_is_shown_although_it_cost_no_time(healthy: Report) -> None:
    mark = Mark(at=healthy.began_at, what="w-1 is being removed without a permit [unpermitted]", rule="unpermitted")
    assert f"00:00  {mark.what}" in render_text(healthy.model_copy(update={"marks": (*healthy.marks, mark)}))


@pytest.mark.deep
def test_soak_times_and_slow_hooks_are_summed_apart() -> None:
    lab = homelab()
    lab.seconds_of[BEFORE] = 150
    found = group_delays(report(finished(lab, **canary(soak="5m"))))
    totals = [(each.delays[0].rule, len(each.delays), each.duration // timedelta(minutes=1)) for each in found]
    assert totals == [("soak", 6, 30), ("hook", 6, 15)]

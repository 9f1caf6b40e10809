"""Tests against a real Argo Server of the UI behavior that docs/how-it-works.md and docs/design/decisions.md describe.

No machines are needed: where a run must succeed or keep running, its preflight is replaced by a line of Python.
"""

import json
from collections.abc import Iterator
from pathlib import Path
from uuid import uuid4

import pytest
from typer.testing import CliRunner

from guards.core.verdict import Result
from guards.exits import Exit
from guards.runner.follower import read_run_result
from tests.system.cluster.support.argo_server import NAME, Server, put, serving, store
from tests.system.cluster.support.management import SITE, Management, Object, Run
from workflows import RunError, submit, wait, workflow_template
from workflows.cli import app
from workflows.live.run import parse_run
from workflows.site import Argo, load

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]

LASTS = "import time; time.sleep(600)"
ENDS = (
    "import datetime, guards.output.journal as j, guards.core.verdict as v;"
    "end = j.Journal.for_pod(dict()).finish(datetime.datetime.now(), v.Result(%d, %r, %r));"
    "raise SystemExit(end.exit)"
)
WELL, BADLY = ENDS % (0, "all is well", "converged"), ENDS % (3, "two are down", "refused")


@pytest.fixture(scope="module")
def server(management: Management) -> Iterator[Server]:
    with serving(management) as started:
        yield started


def template(server: Server, preflight: str, repository: Object | None = None) -> str:
    """Apply a uniquely named copy of our WorkflowTemplate whose preflight runs the given Python
    code; return its name.
    """
    site = load(SITE).model_copy(update={"argo": Argo(artifacts=repository is not None)})
    spec = workflow_template(site)["spec"] | ({"artifactRepositoryRef": repository} if repository else {})
    scripts = {each["name"]: each["script"] for each in spec["templates"] if "script" in each}
    for script in scripts.values():
        script["image"] = server.management.image
    scripts["preflight"]["command"] = ["python", "-c", preflight]
    return put(server.management, "WorkflowTemplate", f"{NAME}-{uuid4().hex[:6]}", "argoproj.io/v1alpha1", spec=spec)


def result(run: Run) -> Result:
    """Wait for the run to end and return its result as the capi-rollout CLI reports it."""
    found = read_run_result(run.ended().workflow())
    assert found is not None
    return found


def began(run: Run, step: str) -> set[str]:
    return {node["startedAt"] for node in run.nodes(step) if node["type"] == "Pod"}


def test_submit_form_parameters_have_descriptions_and_choices(server: Server) -> None:
    fields = server.ask("workflow-templates/argo/capi-rollout-orchestrator")["spec"]["arguments"]["parameters"]
    assert all(field["description"] for field in fields)
    assert [field["enum"] for field in fields if field["name"] == "scope"] == [["all", "control-plane", "workers"]]


def test_argo_server_shows_a_successful_run_with_its_title_custom_columns_links_and_report(server: Server) -> None:
    with store(server.management, 201) as repository:
        run = server.submit(template(server, WELL, repository), "scope=workers").ended()
        assert run.phase == "Succeeded", run.message
        (report,) = (node for node in run.nodes("report") if node["type"] == "Pod")
        stored = server.fetch(f"artifact-files/argo/workflows/{run.name}/{report['id']}/outputs/report")
    assert stored == run.output("report", "timeline")
    assert "ok: all is well" in stored
    shown, settings = server.ask(f"workflows/argo/{run.name}"), server.ask("info")
    assert shown["metadata"]["annotations"]["workflows.argoproj.io/title"] == f"default/{NAME}: workers"
    assert [shown["metadata"]["labels"][column["key"]] for column in settings["columns"]] == [NAME, "workers"]
    assert [link["scope"] for link in settings["links"]] == ["workflow", "pod-logs"]
    assert {"preflight", "preflight(0)", "report"} <= {
        node["displayName"] for node in shown["status"]["nodes"].values()
    }
    assert "all is well" in server.management.run("argo", "get", "-n", "argo", run.name).stdout
    assert "argo-server" in parse_run(shown).submitted_by


@pytest.mark.parametrize(
    ("preflight", "phase", "code"), [(WELL, "Error", 0), (BADLY, "Failed", 3)], ids=["good", "bad"]
)
def test_exit_code_of_a_run_is_not_changed_by_a_failing_artifact_repository(
    server: Server, preflight: str, phase: str, code: int
) -> None:
    with store(server.management, 403) as repository:
        run = server.submit(template(server, preflight, repository))
        assert (result(run).exit, run.phase) == (code, phase), run.message


def test_argo_retry_reruns_only_the_report_step_while_argo_resubmit_starts_a_new_run(server: Server) -> None:
    run = server.submit(template(server, BADLY), "scope=workers")
    assert result(run).exit is Exit.REFUSED
    preflight, report = began(run, "preflight"), began(run, "report")
    assert result(server.press("retry", run)).sentence.startswith("two are down")
    assert began(run, "preflight") == preflight
    assert began(run, "report") != report

    again = server.press("resubmit", run)
    assert result(again).exit is Exit.REFUSED
    assert again.name != run.name
    assert parse_run(again.workflow()).parameters == parse_run(run.workflow()).parameters


@pytest.mark.parametrize(("button", "reports"), [("stop", 1), ("terminate", 0)])
def test_report_step_runs_after_argo_stop_but_not_after_argo_terminate(
    server: Server, button: str, reports: int
) -> None:
    run = server.submit(template(server, LASTS))
    run.pod("preflight")
    assert result(server.press(button, run)).exit is not Exit.DONE
    assert (run.phase, len(began(run, "report"))) == ("Failed", reports)


def test_submit_and_wait_work_through_the_argo_server_without_a_kubeconfig(
    server: Server, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """The submitted Cluster does not exist, so the expected result is that preflight refuses the run."""
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "absent"))
    monkeypatch.setenv("ARGO_SERVER", server.url.removeprefix("http://"))
    monkeypatch.setenv("ARGO_SECURE", "false")
    monkeypatch.setenv("ARGO_TOKEN", server.token)
    site = load(SITE)
    dry = submit(site, NAME, dry_run=True)
    assert dry.name not in [each["metadata"]["name"] for each in server.management.list("workflows", "argo")]
    with pytest.raises(RunError, match="not found"):
        wait(dry.name)

    done = CliRunner().invoke(
        app, ["submit", "--site", str(SITE), "--cluster", NAME, "--wait", "--timeout=5m", "-ojson"]
    )
    run = Run(server.management, json.loads(done.stdout)["metadata"]["name"])
    assert done.exit_code == wait(run.name).exit_code == result(run).exit == Exit.REFUSED, done.stderr
    assert server.token not in done.output

    monkeypatch.setenv("ARGO_TOKEN", "expired")
    with pytest.raises(RunError) as caught:
        submit(site, NAME)
    assert caught.value.exit_code == Exit.FORBIDDEN

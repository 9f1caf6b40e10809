"""Tests of `status`, `watch`, `explain` and `submit --watch` against a simulated cluster served over HTTP."""

import json
import re
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path

import pytest
from click.testing import Result
from jsonschema import Draft202012Validator
from typer.testing import CliRunner

from guards.core.lease_state import LastRun, LeaseState, ReplacementDurations
from guards.kube.access import LEASE, WORKFLOW
from guards.kube.lease.annotations import encode_lease_state
from guards.simulator.rehearsals.scenarios import CONTROL_PLANE, WORKERS
from guards.simulator.simulation import RUN_NAMESPACE
from tests.support.cli.fakeapi import kubeconfig
from tests.support.cli.simulated import Cluster
from tests.support.status.world import node, put, run
from workflows.cli import app
from workflows.live.hook_log import HookLog

Type = Callable[..., Result]


@pytest.fixture
def on(cluster: Cluster, folder: Path) -> Type:
    file = kubeconfig(folder / "config", cluster.url)
    return lambda *argv: CliRunner().invoke(app, argv, env={"KUBECONFIG": str(file)})


def keep(cluster: Cluster, ledger: LeaseState) -> None:
    kept = {key: text for key, text in encode_lease_state(ledger).items() if text}
    metadata = {"name": "capi-rollout-homelab", "namespace": "default", "annotations": kept}
    with cluster.lock:
        cluster.person.create(
            LEASE, "default", {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata}
        )


@pytest.mark.thorough
def test_status_shows_version_change_and_machine_being_replaced(on: Type) -> None:
    result = on("status")
    assert result.exit_code == 0, result.stderr
    assert result.stdout.startswith("default/homelab   v1.35.0 → v1.35.1")
    assert "homelab-cp-4  " in result.stdout
    assert "no run is monitoring" in result.stdout


@pytest.mark.thorough
def test_status_json_matches_its_schema(on: Type) -> None:
    found = json.loads(on("status", "-o", "json").stdout)
    Draft202012Validator(json.loads(on("schema", "status").stdout)).validate(found)
    assert (found["cluster"], found["versionTo"], found["run"]) == ("homelab", ["v1.35.1"], None)
    assert [insight["level"] for insight in found["insights"]] == ["warning", "info"]


@pytest.mark.deep
def test_plan_estimates_duration_from_the_previous_rollout(on: Type, cluster: Cluster) -> None:
    usual = ReplacementDurations(timedelta(minutes=9), timedelta(minutes=6), 3)
    paces = {
        f"{kind} {name}": usual for kind, name in (("TalosControlPlane", CONTROL_PLANE), ("MachineDeployment", WORKERS))
    }
    keep(cluster, LeaseState(durations_by_pool=paces))
    assert re.search(r"   about \d+m, based on the last rollout$", on("plan").stdout.splitlines()[0])


@pytest.mark.thorough
def test_explain_prints_what_the_rollout_waits_for_and_then_the_command_to_run_next(on: Type) -> None:
    lines = on("explain").stdout.splitlines()
    assert lines[0] == "A rollout is unfinished, and no run is monitoring it."
    assert lines[2:5] == ["What to do:", "  - Start a run:", "      capi-rollout submit --cluster homelab --watch"]


@pytest.mark.thorough
def test_watch_follows_a_run_that_somebody_else_started(on: Type, cluster: Cluster) -> None:
    with cluster.lock:
        put(cluster.person, run("Running", node("workers", "Running"), tcpGeneration="2"))
        cluster.ends_when_seen = "capi-homelab-x7k2p"
    result = on("watch", "-o", "wide")
    assert result.exit_code == 0, result.stderr
    told = [line[9:] for line in result.stdout.splitlines() if "capi-homelab-x7k2p  " in line]
    assert told == ["capi-homelab-x7k2p  Running workers", "capi-homelab-x7k2p  Succeeded all done"]
    assert result.stderr.splitlines()[-1] == "done: all done"


@pytest.mark.thorough
def test_watch_json_prints_one_document_per_line(on: Type, cluster: Cluster) -> None:
    with cluster.lock:
        put(cluster.person, run("Running", node("workers", "Running")))
        cluster.ends_when_seen = "capi-homelab-x7k2p"
    *before, last = (json.loads(line)["run"]["exit"] for line in on("watch", "-o", "json").stdout.splitlines())
    assert (set(before), last) == ({None}, 0)


@pytest.mark.thorough
def test_runs_are_listed_with_who_started_them_and_how_they_ended(on: Type, cluster: Cluster) -> None:
    assert on("runs").stdout.startswith("no runs")
    with cluster.lock:
        put(cluster.person, run("Running", node("workers", "Running"), tcpGeneration="2"))
        cluster.ends("capi-homelab-x7k2p")
        cluster.person.advance(90)
    heading, row = on("runs").stdout.splitlines()
    assert re.split("  +", heading) == ["RUN", "STARTED (UTC)", "EXIT", "DURATION", "STARTED BY", "SCOPE"]
    assert re.fullmatch(r"capi-homelab-x7k2p  2026-\S+ \S+  0 +\w+ +a change    all    all done", row)
    assert [found["exit"] for found in json.loads(on("runs", "-o", "json").stdout)] == [0]


@pytest.mark.deep
def test_runs_shows_submitter_and_time_per_machine_excluding_queue_time(on: Type, cluster: Cluster) -> None:
    done = run("Succeeded", node("report", "Succeeded", replaced="6"))
    done["metadata"]["labels"]["workflows.argoproj.io/creator-preferred-username"] = "ada"
    done["status"] |= {"startedAt": "2026-01-05T03:00:00Z", "finishedAt": "2026-01-05T03:48:00Z"}
    with cluster.lock:
        put(cluster.person, done)
    assert on("runs").stdout.splitlines()[1].split()[2:8] == ["03:00", "0", "48m", "6", "8m", "ada"]


@pytest.mark.deep
def test_runs_lists_last_run_from_the_lease_after_its_workflow_is_deleted(on: Type, cluster: Cluster) -> None:
    keep(cluster, LeaseState(last_run=LastRun("uid", "capi-old", {}, 4, "no progress", cluster.person.now())))
    assert re.search("capi-old .* exit code 4: no progress", on("runs").stdout)


@pytest.mark.thorough
def test_report_renders_a_finished_run_as_text_html_and_json(on: Type, cluster: Cluster) -> None:
    assert on("report").exit_code == 3
    with cluster.lock:
        put(cluster.person, run("Running", node("workers", "Running"), tcpGeneration="2"))
        cluster.ends("capi-homelab-x7k2p")
        cluster.person.advance(90)
    assert on("report").stdout.splitlines()[1].startswith("✔ exit code 0 after")
    assert on("report", "capi-homelab-x7k2p", "-o", "html").stdout.startswith("<!doctype html>")
    assert json.loads(on("report", "-o", "json").stdout)["run"]["sentence"] == "all done"


@pytest.mark.thorough
def test_report_has_a_hooks_log_in_text_and_in_documents_only_on_request(
    on: Type, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    with cluster.lock:
        put(cluster.person, run("Failed", node("report", "Failed", "main: Error (exit code 3): the hook failed")))
    log = HookLog(hook="afterMachine hook purge", lines=("no usable disk",))
    monkeypatch.setattr("workflows.live.hook_log.read_hook_log", lambda *_: log)
    forms = ("text", "json", "markdown", "html", "json --all", "markdown --all", "html --all")
    shown = [form for form in forms if "no usable disk" in on("report", "-o", *form.split()).stdout]
    assert shown == ["text", "markdown --all", "html --all"]


STOPPED = {
    "at work": (run("Running", node("workers", "Running")), "Stop", "stopping"),
    "queued": (run("Pending"), "Terminate", "queue"),
    "without an image": (run("Running", node("preflight", "Pending", "ErrImagePull")), "Terminate", "could not start"),
    "a hook without an image": (
        run("Running", node("workers", "Running"), node("hook-before-machine-drain", "Pending", "ImagePullBackOff")),
        "Stop",
        "stopping",
    ),
}


@pytest.mark.thorough
@pytest.mark.parametrize("case", STOPPED)
def test_stop_command_terminates_a_run_that_has_not_started_and_gracefully_stops_a_running_one(
    on: Type, cluster: Cluster, case: str
) -> None:
    """`stop` terminates a run that cannot pull its image, because its report step could not start either and would keep
    the lock.
    """
    workflow, shutdown, said = STOPPED[case]
    with cluster.lock:
        put(cluster.person, workflow)
    result = on("stop")
    assert result.exit_code == 0, result.stderr
    with cluster.lock:
        assert cluster.person.get(WORKFLOW, RUN_NAMESPACE, "capi-homelab-x7k2p")["spec"]["shutdown"] == shutdown
    assert said in result.stdout
    assert "keeps replacing machines" in result.stdout
    assert "cluster.x-k8s.io/paused=true" in result.stdout.splitlines()[-1]


@pytest.mark.thorough
def test_stop_without_a_run_succeeds_because_it_is_recorded(on: Type) -> None:
    assert on("stop").exit_code == 0


@pytest.mark.thorough
def test_submit_watch_follows_the_run_it_created(on: Type) -> None:
    result = on("submit", "--watch")
    assert result.exit_code == 0, result.stderr
    assert result.stdout.endswith(" created\n")
    assert result.stderr.count("all done") == 1
    assert result.stderr.splitlines()[-1] == "done: all done"


@pytest.mark.thorough
def test_wide_status_lists_every_machine_with_its_version(on: Type, cluster: Cluster) -> None:
    cluster.works = lambda: True  # freeze the simulated clock
    wide = on("status", "-o", "wide").stdout
    for machine in json.loads(on("status", "-o", "json").stdout)["machines"]:
        assert re.search(rf"^{machine['name']} .* {machine['version']}  {machine['pool']}", wide, re.MULTILINE)


@pytest.mark.deep
@pytest.mark.parametrize("command", ["status", "explain"])
def test_suggested_commands_start_with_capi_rollout_if_the_cli_was_run_under_that_name(
    on: Type, cluster: Cluster, command: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster.works = lambda: True  # freeze the simulated clock
    monkeypatch.setattr("sys.argv", ["/usr/bin/capi-rollout"])
    assert "  capi-rollout submit --cluster homelab" in on(command).stdout

"""Twelve hours after a failed run, without Events and pods, `report` and `explain` give its cause and its timeline."""

import json
from collections.abc import Callable
from unittest.mock import patch

import pytest

from guards.kube.access import EVENT
from guards.kube.argo.hooks import HOOK_TEMPLATE_PREFIX
from guards.simulator import faults, stored
from guards.simulator.controllers import machine_status
from tests.rollouts.repair.outage import Outage
from tests.rollouts.replicated.cluster import Workflow
from tests.rollouts.replicated.terminal import Client, Terminal
from tests.rollouts.unattended.installation import Installation
from tests.support.hooks.argo import AFTER
from tests.support.rollouts.lab import HOUR
from tests.support.status.enforced import KeepsOutputs
from workflows.live.hook_log import NODE_ID_ANNOTATION

pytestmark = pytest.mark.thorough
TIMELINE = ("beganAt", "endedAt", "steps", "slots", "marks", "permits", "replacements", "delays")
Command = Callable[[str], dict]


def command_line(site: Installation) -> Command:
    def run(words: str) -> dict:
        terminal = Terminal(site)
        terminal.client, site.client = site, "person"
        try:
            return json.loads(terminal.run(f"capi-rollout {words} --cluster homelab -o json").stdout)
        finally:
            site.client = "step"

    return run


def expire_events(cluster) -> None:
    for event in list(cluster.records_of_kind("Event")):
        cluster.remove(event)


def assert_still_told(cli: Command, evening: dict, cause: str) -> None:
    name, report, advice = evening["run"]["name"], cli("report"), cli("explain")
    lines = [advice["headline"], *advice["details"]]
    assert (report["run"]["name"], report["run"]["reason"]) == (name, evening["run"]["reason"])
    assert {key: report[key] for key in TIMELINE} == {key: evening[key] for key in TIMELINE}
    assert cause in report["run"]["reason"]
    (position,) = (index for index, line in enumerate(lines) if name in line)
    assert any(cause in line for line in lines[position:] + lines[:1]), lines


# Each failure returns words of its cause.


def member_never_boots(site: Installation) -> str:
    site.push("cp", "w", boots=False)
    return "no progress for 15m"


def worker_never_boots(site: Installation) -> str:
    site.push("w", boots=False)
    site.submit()
    return "no progress for 15m"


def two_workers_fail(site: Installation) -> str:
    site.push("cp", "w")
    site.until_removed()
    for name in ("w-1", "w-2"):
        faults.not_ready(site, name)
    return "2 machines are not Ready"


def step_crashes_beside_a_dead_member(site: Installation) -> str:
    site.push("cp", "w", boots=False)
    run = site.until_removed()
    run.crash("main: Error (exit code 1): internal error: KeyError")
    return "KeyError"


def fail(site: Installation, failure: Callable[[Installation], str]) -> tuple[dict, str]:
    """Return the report from right after the failure, and its cause."""
    cause = failure(site)
    site.live(5)
    run = site.runs[-1]
    site.live(2 * HOUR, lambda: run.finished_at is not None)
    evening = command_line(site)("report")
    assert (evening["run"]["name"], bool(evening["run"]["exit"])) == (run.name, True)
    assert evening["slots"] or evening["missing"]  # a pod that has crashed leaves no timeline, and the report says so
    return evening, cause


def sleep(site: Installation) -> None:
    site.idle(11 * HOUR, stride=3 * HOUR)
    expire_events(site)


@pytest.mark.parametrize("has_later_runs", [False, True], ids=["quiet", "refused-runs"])
@pytest.mark.parametrize(
    "failure",
    [
        member_never_boots,
        pytest.param(worker_never_boots, marks=pytest.mark.deep),
        pytest.param(two_workers_fail, marks=pytest.mark.deep),
        pytest.param(step_crashes_beside_a_dead_member, marks=pytest.mark.deep),
    ],
)
def test_cause_and_timeline_outlast_the_night(install, failure, has_later_runs: bool) -> None:
    site = install()
    evening, cause = fail(site, failure)
    for _ in range(2):
        site.live(HOUR / 2)
        if has_later_runs:
            site.push_replicas("cp", 3)  # an edit that replaces no machine
    sleep(site)

    assert_still_told(command_line(site), evening, cause)
    related = command_line(site)("report")["relatedRun"]
    if has_later_runs:
        assert (related["name"], related["exit"]) == (site.runs[-1].name, 3)
    else:
        assert related is None


@pytest.mark.deep
def test_explain_keeps_a_cause_that_has_gone_overnight(install) -> None:
    site = install()
    evening, cause = fail(site, two_workers_fail)
    site.live(HOUR)
    for name in ("w-1", "w-2"):
        site.machine(name).node.status = "True"
        machine_status.update_machine_status(site, site.machine(name))
    sleep(site)
    assert_still_told(command_line(site), evening, cause)


@pytest.mark.deep
def test_report_of_a_persons_refused_run_leads_to_the_failure(install) -> None:
    site = install()
    evening, cause = fail(site, worker_never_boots)
    sleep(site)
    refused, cli = site.submit(), command_line(site)
    site.live(60)

    report = cli("report")
    assert (report["run"]["name"], report["relatedRun"]["name"]) == (refused.name, evening["run"]["name"])
    assert cli(f"report {report['relatedRun']['name']}")["slots"] == evening["slots"]
    assert any(cause in line for line in cli("explain")["details"])


def test_failure_is_over_once_a_run_has_finished_the_rollout(install) -> None:
    site = install()
    site.push("cp", "w")
    failed = site.until_removed()
    failed.crash()
    site.live(HOUR)
    finishing, cli = site.submit(acknowledge="true"), command_line(site)
    site.live(HOUR)
    site.push("w")
    site.live(60)

    assert (cli("report")["run"]["name"], cli("report")["relatedRun"]) == (finishing.name, None)
    assert failed.name not in json.dumps(cli("explain"))


# Hooks


class Run(KeepsOutputs, Workflow):
    """A Workflow that `report` can read."""


class WithPods(Client):
    """An administrator's client that also finds the pods of the failed hooks, until they are deleted."""

    has_pods = True

    def list(self, kind, namespace, labels, read):
        if kind.name != "Pod":
            return self.__getattr__("list")(kind, namespace, labels, read)
        (run,) = (run for run in self._cluster.runs if labels.endswith(f"={run.name}"))
        status = {"containerStatuses": [{"name": "main", "state": {"terminated": {"exitCode": 1}}}]}
        heads = [{"name": "hook", "annotations": {NODE_ID_ANNOTATION: key}} for key in run.nodes if self.has_pods]
        return [read({"metadata": head, "status": status}) for head in heads]

    def get_raw(self, path: str) -> bytes:
        return b"the disk is busy\n"


def roll_out_with_a_failing_hook(lab: Outage) -> Command:
    lab.terminal.client = WithPods(lab.cluster)
    lab.cluster.hook_succeeds = lambda call: call.phase != AFTER
    lab.git.commit("w")
    with patch("tests.rollouts.replicated.driver.Workflow", Run):
        assert lab.type("capi-rollout submit --cluster homelab").exit == 3
    return lambda words: json.loads(lab.terminal.run(f"capi-rollout {words} --cluster homelab -o json").stdout)


def test_failed_hook_outlasts_its_pod_and_keeps_its_log_behind_a_refused_run() -> None:
    lab = Outage({"w": 2}, hooks=True)
    cli = roll_out_with_a_failing_hook(lab)
    evening = cli("report")
    lab.cluster.advance(12 * HOUR)
    expire_events(lab.cluster)
    lab.terminal.client.has_pods = False
    assert_still_told(cli, evening, "exit code 1")
    assert cli("explain")["hookLog"]["unread"]

    lab.terminal.client.has_pods = True
    lab.fail("cp-1", "cp-2", seconds=60)
    assert lab.type("capi-rollout submit --cluster homelab").exit == 3
    assert cli("explain")["hookLog"]["lines"] == ["the disk is busy"]


@pytest.mark.deep
def test_cause_that_only_an_event_had_outlasts_that_event(monkeypatch: pytest.MonkeyPatch) -> None:
    lab, end_node, cause = Outage({"w": 2}, hooks=True), Run._end_node, 'secret "ssh-key" not found'

    def time_out(run: Run, node: dict, ok: bool, **fields: object) -> None:
        if not ok and node["templateName"].startswith(HOOK_TEMPLATE_PREFIX) and node["type"] == "Pod":
            fields = {"message": "Pod was active on the node longer than the specified deadline"}
            regarding = {"kind": "Pod", "namespace": "argo", "name": f"{run.name}-{node['id']}"}
            event = {"metadata": {"name": node["id"]}, "reason": "FailedMount", "note": cause, "regarding": regarding}
            stored.create(lab.cluster, EVENT, "v1", "argo", event | {"apiVersion": "events.k8s.io/v1", "kind": "Event"})
        end_node(run, node, ok, **fields)

    monkeypatch.setattr(Run, "_end_node", time_out)
    lab.cluster._rbac["list", EVENT.group, EVENT.plural, "argo", ""] = True  # exported with the first hook
    cli = roll_out_with_a_failing_hook(lab)
    evening = cli("report")
    lab.cluster.advance(12 * HOUR)
    expire_events(lab.cluster)
    lab.terminal.client.has_pods = False
    assert_still_told(cli, evening, cause)

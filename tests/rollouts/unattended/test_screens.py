"""`status`, `explain`, `report` and the notifications say each thing once, and lead with the cause.

Update the golden file: UPDATE_GOLDEN=1 scripts/test --deep tests/rollouts/unattended/test_screens.py
"""

import os
from dataclasses import replace
from pathlib import Path

import pytest

from guards.core.workloads import CONTROL_PLANE_COMPONENTS
from guards.output import event_log
from guards.simulator import faults
from guards.simulator.timing import NEVER
from tests.rollouts.replicated.terminal import Terminal
from tests.rollouts.unattended import argo
from tests.rollouts.unattended.test_phone import WithADaemonSet, WithAPhone
from tests.support.rollouts.homelab import Homelab
from tests.support.rollouts.lab import HOUR
from tests.support.workloads import DRIVER, pod

pytestmark = pytest.mark.thorough
GOLDEN = Path(__file__).parent / "golden" / "screens.txt"


def cli(site, command):
    terminal = Terminal(site)
    terminal.client, site.client = site, "person"
    try:
        return terminal.run(f"capi-rollout {command} --cluster homelab").text
    finally:
        site.client = "step"


class NeverReady(WithAPhone):
    def default_machine_timings(self, machine):
        return replace(super().default_machine_timings(machine), ready=NEVER)


class WithoutAnApiServer(WithADaemonSet):
    def workload_objects(self):
        objects = super().workload_objects()
        for node in (name for name in self.node_names() if name.startswith("cp")):
            owner = {"apiVersion": "v1", "kind": "Node", "name": node, "uid": node, "controller": True}
            for component in CONTROL_PLANE_COMPONENTS:
                metadata = {"namespace": "kube-system", "name": f"{component}-{node}", "ownerReferences": [owner]}
                metadata["annotations"] = {"kubernetes.io/config.mirror": "hash"}
                if (component, node) != ("kube-apiserver", "cp-4"):
                    objects.append(pod(DRIVER, node) | {"metadata": metadata})
        return objects


class WithSidero(WithAPhone, Homelab):
    def __init__(self):
        super().__init__(workers={"w": 1}, preconditions="hosts", rebootFreed="true")

    def list(self, kind, *rest):
        return [] if kind.name in ("Node", "Deployment") else super().list(kind, *rest)


def stopped_between_machines(install):
    site = install(kind=WithAPhone)
    site.push("cp")
    site.until_removed()
    site.stop("--after-machine")
    site.finish_run()
    return site


def stopped_before_a_commit(install):
    site = install(kind=WithAPhone)
    site.stop()
    return site


def stopped_midway(install):
    site = install(kind=WithADaemonSet)
    site.crashing = {"cp-4"}
    site.push("cp")
    site.until_removed()
    site.live(300)
    site.stop()
    site.finish_run()
    return site


def never_ready(install):
    site = install(kind=NeverReady, controlPlaneTimeout="4m")
    site.push("cp")
    site.finish_run()
    return site


def without_api_server(install, seconds=400):
    site = install(kind=WithoutAnApiServer)
    site.push("cp")
    site.live(seconds)
    return site


SCENARIOS = {
    "A stop between two machines": stopped_between_machines,
    "A stop while nothing is outdated": stopped_before_a_commit,
    "A stop while a DaemonSet crashes on the successor": stopped_midway,
    "A successor never becomes Ready": never_ready,
    "A control-plane Node has no API server": without_api_server,
    "The same after stuckAfter": lambda install: without_api_server(install, HOUR),
}


def test_screens(install):
    sections = []
    for title, play in SCENARIOS.items():
        site = play(install)
        sections += [f"# {title}\n", *(f"$ capi-rollout {verb}\n{cli(site, verb)}\n" for verb in ("status", "explain"))]
        site.end_processes()
    if os.environ.get("UPDATE_GOLDEN") == "1":
        GOLDEN.write_text("\n".join(sections))
    assert "\n".join(sections) == GOLDEN.read_text()


@pytest.mark.deep
def test_explain_leads_with_the_missing_api_server(install):
    assert cli(without_api_server(install), "explain").startswith("StaticPod kube-system/kube-apiserver has no pod")


@pytest.mark.deep
@pytest.mark.parametrize("play", [stopped_between_machines, stopped_before_a_commit, stopped_midway])
@pytest.mark.parametrize("has_commit", [False, True])
def test_status_reports_a_stop_and_its_command_once(install, play, has_commit):
    site = play(install)
    if has_commit:
        site.push("cp", "w")
        site.live(HOUR)
    text = " ".join(cli(site, "status").split())
    assert (text.count("was stopped"), text.count("capi-rollout submit"), text.count("is held: no run")) == (1, 1, 0)


@pytest.mark.deep
def test_backstop_leads_with_one_short_sentence(install):
    site = stopped_between_machines(install)
    site.phone.clear()
    site.push("w")
    site.live(HOUR)
    faults.not_ready(site, "w-2")
    site.live(HOUR)
    held, broken = (body["message"].partition("\n")[0] for body in site.phone)
    assert (held.endswith("."), len(held) < 110, "outdated" in held) == (True, True, False)
    assert broken == "Machine w-2 is unavailable."


@pytest.mark.deep
def test_run_that_passes_preflight_and_has_nothing_to_do_sends_nothing(install):
    site = install(kind=WithAPhone)
    site.push("cp")
    site.finish_run()
    site.phone.clear()
    faults.cut_workload_api(site)
    site.live(70)
    site.submit()
    site.live(20)
    faults.restore_workload_api(site)
    run = site.finish_run()
    assert (run.exit, run.sentence.startswith("converged"), site.phone) == (0, False, [])


@pytest.mark.deep
def test_explain_advises_connect_after_a_stopped_run_could_not_read_the_workloads(install):
    site = install(kind=WithADaemonSet)
    site.push("cp")
    site.until_removed()
    site.readable = False
    site.live(400)
    site.stop()
    site.finish_run()
    assert "capi-rollout connect" in cli(site, "explain")


@pytest.mark.deep
def test_run_that_only_completes_an_earlier_replacement_announces_the_end(install):
    site = install(kind=WithADaemonSet)
    site.crashing = {"cp-6"}
    site.push("cp")
    site.until_removed(3)
    site.live(300)
    site.stop()
    site.finish_run()
    site.crashing.clear()
    site.phone.clear()
    site.submit()
    site.finish_run()
    assert [body["message"] for body in site.phone] == ["Nothing is left to replace."]


@pytest.mark.parametrize(
    "limit", [pytest.param(event_log.MAX_EVENTS_BYTES, marks=pytest.mark.deep), event_log.MAX_RETRIED_EVENTS_BYTES]
)
def test_report_names_every_reboot(install, monkeypatch, limit):
    monkeypatch.setattr(argo, "EventLog", lambda: event_log.EventLog(limit))
    site = install(kind=WithSidero)
    site.push("cp", "w")
    site.finish_run()
    text = " ".join(cli(site, "report").split())
    assert "rebooted 4 freed hosts, so that Sidero wipes them: those of cp-1, cp-2, cp-3, w-1" in text
    assert cli(site, "report --all").count("rebooted Server") == 4

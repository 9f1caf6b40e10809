"""Three schedulable control-plane machines that manage themselves, installed with `install` and no check.

Each test can run alone. With KEEP_LAB=1, the cluster stays for the next attempt.
"""

import os
import re
import shutil
from collections.abc import Iterator
from contextlib import closing

import pytest
import yaml

from ci.cluster.kind.offline import images
from ci.cluster.nodes import lab as nodes
from guards.shared.naming import SKIP_DRAIN
from tests.system.nodes.client import Repeated, Server
from tests.system.nodes.lab import Lab, Object, execute, holds, manifest, wait_for
from tests.system.nodes.observation import observed
from tests.system.nodes.pivot import move_into_itself

pytestmark = [pytest.mark.nodes, pytest.mark.timeout(5400)]
NAME = "three"
DEFECT = "/etc/lacks-extension"
"""The DaemonSet and the static pod crash on a Node that has this file."""


@pytest.fixture(scope="module")
def cluster(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    if not (nodes.folder(NAME) / "kubeconfig").exists() or not Lab(NAME).is_self_managed():
        request.getfixturevalue("management")
        agent = manifest("static_pod.yaml", image=nodes.PRELOADED_IMAGE, defect=DEFECT)
        nodes.create(NAME, images.NODE, workers=0, static_pod=agent)
        move_into_itself(Lab(NAME), tmp_path_factory.mktemp("releases"), leader_election=True)
    yield Lab(NAME)
    if not os.environ.get("KEEP_LAB"):
        execute("kind", "delete", "cluster", "--name", NAME)
        shutil.rmtree(nodes.folder(NAME))


@pytest.fixture
def lab(cluster: Lab) -> Lab:
    cluster.wait_until_settled(3)
    cluster.workload(
        "apply", "-f", "-", stdin=manifest("applications.yaml", image=nodes.PRELOADED_IMAGE, defect=DEFECT)
    )
    wait_for("the applications work", lambda: applications_work(cluster))
    leaders = {lease["metadata"]["namespace"] for lease in cluster.workload.get("leases", "--all-namespaces")}
    assert leaders >= {"argo", "capi-system", "capi-kubeadm-control-plane-system"}
    return cluster


def applications_work(lab: Lab) -> bool:
    pods = lab.workload.get("pods", "-l", "app in (agent, driver, web, queue)")
    return sum(holds(pod, "Ready") for pod in pods) == 12


def install(lab: Lab, **settings: object) -> None:
    """Install a new user's config, with these settings on its cluster, and turn off Cluster API's drain."""
    path = lab.folder / "rollout.yaml"
    path.unlink(missing_ok=True)
    assert lab.shell(f"capi-rollout init --image {nodes.PRELOADED_IMAGE} --install-crd").wait() == 0
    site = yaml.safe_load(path.read_text())
    site["preconditions"] = {"images": False}  # it would contact public registries
    site["syncPeriod"] = "1m"  # as in a file that `install` writes itself
    site["clusters"][0] |= settings
    path.write_text(yaml.safe_dump(site))
    assert lab.shell("capi-rollout install --yes").wait() == 0
    lab.management("annotate", "machines", "--all", "--overwrite", f"{SKIP_DRAIN}=true")


def runs(lab: Lab) -> dict[str, str]:
    """Return the phase of each run by its name."""
    columns = "custom-columns=:.metadata.name,:.status.phase,:.spec.workflowTemplateRef.name"
    rows = lab.management("-n", "argo", "get", "workflows", "--no-headers", "-o", columns).splitlines()
    return {name: phase for name, phase, template in map(str.split, rows) if template == "capi-rollout-orchestrator"}


class Departures(Repeated):
    """Notes each Node that all pods of the Deployment and the StatefulSet have left before its permit."""

    def __init__(self, api: Server) -> None:
        super().__init__(pause=1)
        self._api = api
        self._once_occupied: set[str] = set()
        self.emptied_before_permit: set[str] = set()

    def step(self) -> None:
        pods = self._api.call("/api/v1/namespaces/default/pods?labelSelector=app+in+(web,queue)")["items"]
        occupied = {pod["spec"]["nodeName"] for pod in pods if "nodeName" in pod["spec"]}
        self._once_occupied |= occupied
        # These are read after the pods, so Cluster API's own drain cannot be mistaken for the run's.
        (gate,) = self._api.call("/apis/capi-rollout.github.io/v1alpha1/rolloutpermits")["items"]
        machines = self._api.call("/apis/cluster.x-k8s.io/v1beta2/machines")["items"]
        permitted = {permit["name"] for permit in gate.get("status", {}).get("permits", ())}  # also revoked ones
        for machine in machines:
            name = machine["metadata"]["name"]
            if name in self._once_occupied - occupied - permitted and "deletionTimestamp" not in machine["metadata"]:
                self.emptied_before_permit.add(name)


def test_good_commit_drains_and_replaces_all_three_without_a_command(lab: Lab) -> None:
    install(lab)
    old, earlier_runs = set(lab.machines()), set(runs(lab))
    with (
        observed(lab) as figures,
        closing(Server(lab.api_address, lab.api_tls())) as api,
        Departures(api) as departures,
    ):
        lab.change_control_plane()
        (run,) = wait_for("the backstop has started a run", lambda: set(runs(lab)) - earlier_runs, 1500)
        wait_for("the run has ended", lambda: runs(lab)[run] in ("Succeeded", "Failed", "Error"), 3000)
    lab.shell("capi-rollout report").wait()
    assert runs(lab)[run] == "Succeeded"
    assert old.isdisjoint(lab.machines())
    assert departures.emptied_before_permit == old
    assert applications_work(lab)
    assert not any(node["spec"].get("unschedulable") for node in lab.workload.get("nodes"))
    assert (figures["fewest nodes"], figures["fewest voters"]) == (2, 2)


def explain(lab: Lab) -> str:
    command = lab.shell("capi-rollout explain")
    command.wait()
    return command.output


def crashing_driver(lab: Lab) -> Object | None:
    """Return a pod of the DaemonSet that has crashed for longer than a healthy replacement stays open."""
    for pod in lab.workload.get("pods", "-l", "app=driver"):
        if any(container["restartCount"] >= 4 for container in pod["status"].get("containerStatuses", ())):
            return pod
    return None


def test_commit_that_breaks_the_daemonset_costs_one_machine_and_is_reverted(lab: Lab) -> None:
    install(lab, trigger=False)  # the backstop would race with the commands below
    old = set(lab.machines())
    good = lab.management.get(lab.control_plane)["spec"]["kubeadmConfigSpec"]
    with (
        observed(lab) as figures,
        closing(Server(lab.api_address, lab.api_tls())) as api,
        Departures(api) as departures,
    ):
        lab.change_control_plane(f"touch {DEFECT}")
        run = lab.shell("capi-rollout submit --watch")
        pod = wait_for("the DaemonSet keeps crashing", lambda: crashing_driver(lab), 1500)
        broken = pod["spec"]["nodeName"]
        assert holds(lab.workload.get(f"node/{broken}"), "Ready")
        driver, agent = pod["metadata"]["name"], f"agent-{broken}"
        wait_for("the run names a pod", lambda: re.search(f"pod ({driver}|{agent}) on Node {broken}", run.output))
        advice = explain(lab)
        assert re.search(f"describe pod ({driver}|{agent})", advice)
        assert "DaemonSet default/driver does not work on the new Node" in advice
        assert "StaticPod default/agent does not work on the new Node" in advice

        # A run that keeps waiting would finish the revert without any command.
        assert lab.shell("capi-rollout stop").wait() == 0
        run.wait()
        lab.management.patch(lab.control_plane, {"spec": {"kubeadmConfigSpec": good}})
        wait_for("the successor is outdated", lambda: not holds(lab.machines()[broken], "UpToDate"))
        submit = re.search("submit --cluster .*", explain(lab))[0]
        assert lab.shell(f"capi-rollout {submit} --watch").wait() == 0
    assert len(old & set(lab.machines())) == 2
    assert broken not in lab.machines()
    assert departures.emptied_before_permit == (old - set(lab.machines())) | {broken}
    assert applications_work(lab)
    assert (figures["fewest nodes"], figures["fewest voters"]) == (2, 2)

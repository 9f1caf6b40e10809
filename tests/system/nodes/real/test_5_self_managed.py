"""Cluster API, Argo and the run live in the cluster that they replace."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from ci.cluster.kind import pulled
from ci.cluster.kind.cluster import STEP_IMAGE
from ci.cluster.kind.offline import registry
from ci.cluster.settings import pins
from tests.system.nodes.lab import Lab, execute, log
from tests.system.nodes.observation import observed

pytestmark = pytest.mark.nodes


@pytest.fixture
def movable_lab(doomed_lab: Lab) -> Iterator[Lab]:
    """Remove the containers afterwards. The management cluster no longer knows them, and later tests need it to."""
    yield doomed_lab
    execute("kind", "delete", "cluster", "--name", doomed_lab.name)


def move_into_itself(lab: Lab, folder: Path) -> None:
    releases, target = registry.provide(folder), lab.workload.kubeconfig
    config = releases["CLUSTERCTL_CONFIG"]
    providers = {name: pins()[pin] for name, pin in pulled.PROVIDERS.items() if "talos" not in name}
    if not lab.workload("get", "namespace", "argo", "--ignore-not-found"):
        lab.workload("create", "namespace", "argo")
        replace(lab.workload, namespace="argo")("apply", "--server-side", "-f", releases["ARGO_MANIFEST"])
        execute(*pulled.init(providers, config), f"--kubeconfig={target}")
    # `move` requires the same providers on both sides, and the lab needs none for Talos.
    execute("clusterctl", "delete", f"--config={config}", "--bootstrap=talos", "--control-plane=talos")
    execute("clusterctl", "move", f"--config={config}", f"--namespace={lab.name}", f"--to-kubeconfig={target}")


def load_step_image(lab: Lab) -> None:
    """Put the image on the workers, and change their template so that each successor gets it: there is no registry."""
    execute(
        "kind", "load", "docker-image", STEP_IMAGE, "--name", lab.name, "--nodes", ",".join(lab.machines("workers"))
    )
    template = lab.management.get(f"devmachinetemplate/{lab.name}")
    template["metadata"] = {"name": f"{lab.name}-with-image"}
    template["spec"]["template"]["spec"]["backend"]["docker"]["preLoadImages"] = [STEP_IMAGE]
    lab.management.apply(template)
    lab.management.patch(lab.workers, {"spec": {"template": {"spec": {"infrastructureRef": template["metadata"]}}}})


def test_a_run_survives_the_drain_of_its_own_node(movable_lab: Lab, tmp_path: Path) -> None:
    move_into_itself(movable_lab, tmp_path)
    lab = Lab(movable_lab.name)
    lab.wait_until_settled()
    lab.install()
    before, workers = lab.machines(), lab.machines("workers")
    load_step_image(lab)
    with observed(lab) as figures:
        lab.change_control_plane()
        lab.change_workers()
        assert lab.shell("capi-rollout submit --watch").wait() == 0
    run = lab.management.get("workflows", "--sort-by=.metadata.creationTimestamp")[-1]
    attempts = [
        each for each in run["status"]["nodes"].values() if each["type"] == "Pod" and "supervise" in each["name"]
    ]
    evicted = [each for each in attempts if each["phase"] != "Succeeded" and each["hostNodeName"] in workers]
    log(f"evicted: {[(each['hostNodeName'], each['message']) for each in evicted]}")
    assert evicted
    assert before.keys().isdisjoint(lab.machines())
    assert (figures["fewest nodes"], figures["fewest voters"]) == (5, 2)

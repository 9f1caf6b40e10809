"""Cluster API, Argo and the run live in the cluster that they replace."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from ci.cluster.kind.cluster import STEP_IMAGE
from tests.system.nodes.lab import Lab, execute, log
from tests.system.nodes.observation import observed
from tests.system.nodes.pivot import move_into_itself

pytestmark = pytest.mark.nodes


@pytest.fixture
def movable_lab(doomed_lab: Lab) -> Iterator[Lab]:
    """Remove the containers afterwards. The management cluster no longer knows them, and later tests need it to."""
    yield doomed_lab
    execute("kind", "delete", "cluster", "--name", doomed_lab.name)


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

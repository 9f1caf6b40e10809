"""Tests of a Kubernetes minor upgrade of both pools, applied in sync waves as Argo CD would.

Wave -1 alone leaves the cluster one worker short, and nothing changes until wave 0 follows. Argo CD's built-in health
check reports Progressing meanwhile, so wave 0 would never start. CAPI_ROLLOUT_RECORD=1 saves the objects of that moment
for the fast tests (tests/workflows/manifests/recorded).
"""

import json
import os
from dataclasses import dataclass
from time import gmtime, strftime

import pytest

from ci.cluster.record import cleaned
from ci.cluster.settings import pins
from tests.support.export.lua import health
from tests.system.cluster.support.labs import roll
from tests.system.cluster.support.management import ROOT, Management, Object, wait_for, wait_for_lab
from tests.system.cluster.support.recording import Recording, is_ready, recording
from workflows.manifests.argocd import MACHINE_DEPLOYMENT_HEALTH, TALOS_CONTROL_PLANE_HEALTH

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]

MINOR = "v1.36.0"
"""The target Kubernetes version; test clusters are created with v1.35.0."""
RECORDED = ROOT / "tests/workflows/manifests/recorded/minor-version.json"


@dataclass(frozen=True)
class Story:
    """The observations of the minor-upgrade scenario, in the order of the sync waves."""

    deployment: Object
    """The MachineDeployment as it was while Cluster API's version skew check blocked the creation of a replacement
    worker.
    """
    looks: list[frozenset[str]]
    """The UIDs of all Machines, polled once a second after the workers' version changed and before the control plane's
    did.
    """
    after: Object
    """The MachineDeployment after both pools finished upgrading."""
    control_plane: Object
    pairs: Recording


def story(management: Management, lab: str) -> Story:
    """Apply wave -1 (workers), observe for 30 seconds, apply wave 0 (control plane) and wait for convergence."""
    looks: list[frozenset[str]] = []
    with recording(management, lab) as seen:
        roll(management, lab, MINOR, control_plane=False)
        stuck = wait_for_lab("a worker that is gone and not replaced", lambda: held_back(management, lab), 120)
        wait_for("30 looks", lambda: len(looks.append(machines(management, lab)) or looks) >= 30, 120)
        roll(management, lab, MINOR, workers=False)
        wait_for_lab("six Ready machines of the new version", lambda: converged(management, lab), 400, 2)
        wait_for("a Healthy control plane", lambda: healthy(control_plane(management, lab)), 180, 2)
    if os.environ.get("CAPI_ROLLOUT_RECORD") == "1":
        record(stuck)
    return Story(stuck["machineDeployment"], looks, deployment(management, lab), control_plane(management, lab), seen)


def deployment(management: Management, lab: str) -> Object:
    return management.get("machinedeployments", f"{lab}-workers")


def control_plane(management: Management, lab: str) -> Object:
    return management.get("taloscontrolplanes", f"{lab}-cp")


def healthy(control_plane: Object) -> bool:
    return health(TALOS_CONTROL_PLANE_HEALTH, control_plane)[0] == "Healthy"


def held_back(management: Management, lab: str) -> dict[str, Object] | None:
    """Return the MachineDeployment and MachineSet once version skew blocks a worker's replacement, else None."""
    found = deployment(management, lab)
    sets = management.list("machinesets", labels=f"cluster.x-k8s.io/deployment-name={lab}-workers")
    holding = [each for each in sets if "KubernetesVersionSkew" in json.dumps(each.get("status"))]
    gone = found["status"].get("replicas") == 2 and len(machines(management, lab)) == 5
    return {"machineDeployment": found, "machineSet": holding[0]} if gone and holding else None


def machines(management: Management, lab: str) -> frozenset[str]:
    found = management.list("machines", labels=f"cluster.x-k8s.io/cluster-name={lab}")
    return frozenset(each["metadata"]["uid"] for each in found)


def converged(management: Management, lab: str) -> bool:
    found = management.list("machines", labels=f"cluster.x-k8s.io/cluster-name={lab}")
    return len(found) == 6 and all(each["spec"]["version"] == MINOR and is_ready(each) for each in found)


def record(seen: dict[str, Object]) -> None:
    versions = {"kubernetes": pins()["K8S_VERSION"], "cluster-api": pins()["CAPI_VERSION"]}
    about = {
        "by": "CAPI_ROLLOUT_RECORD=1 scripts/test --cluster tests/system/cluster/test_minor_version.py",
        "at": strftime("%Y-%m-%dT%H:%M:%SZ", gmtime()),
        "versions": versions,
    }
    RECORDED.parent.mkdir(exist_ok=True)
    objects = {name: cleaned(json.loads(json.dumps(each))) for name, each in seen.items()}
    RECORDED.write_text(json.dumps({"recorded": about} | objects, indent=1) + "\n")


@pytest.mark.plays.with_args(story)
def test_exported_argo_cd_health_check_reports_workers_blocked_by_version_skew_as_healthy(played: Story) -> None:
    assert played.deployment["status"]["phase"] == "ScalingUp"  # Progressing to Argo CD: see tests/system/gitops
    assert health(MACHINE_DEPLOYMENT_HEALTH, played.deployment)[0] == "Healthy"


@pytest.mark.plays.with_args(story)
def test_workers_blocked_by_version_skew_do_not_change_until_the_control_plane_is_upgraded(played: Story) -> None:
    """No Machine changes although Cluster API's controllers are running and unpaused the whole time."""
    assert len(played.looks) == 30
    assert len(set(played.looks)) == 1
    assert len(played.looks[0]) == 5


@pytest.mark.plays.with_args(story)
def test_control_plane_and_workers_each_upgrade_one_machine_at_a_time_once_both_have_the_new_version(
    played: Story,
) -> None:
    for scope in ("control-plane", "workers"):
        assert played.pairs.worst(scope) == (1, 1), played.pairs.pairs[scope]
    assert len(played.pairs.seen) == 12, "six old UIDs, six new ones"
    assert healthy(played.control_plane)
    assert health(MACHINE_DEPLOYMENT_HEALTH, played.after)[0] == "Healthy"

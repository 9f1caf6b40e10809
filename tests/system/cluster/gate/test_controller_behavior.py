"""Tests of real Cluster API controller behavior that the gate relies on, without a rollout Workflow."""

import json

import pytest

from tests.support.admission.case import REVISION
from tests.system.cluster.gate.support.lab import CLUSTER, CP, WEB, Lab, NewLab, version
from tests.system.cluster.gate.support.layout import KUBEADM, TALOS, Layout
from tests.system.cluster.support.management import Object, wait_for

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]


def set_status(lab: Lab, status: Object) -> None:
    name, patch = lab.exported["RolloutPermit"]["metadata"]["name"], json.dumps({"status": status})
    lab.kubectl("patch", "rolloutpermit", name, "--subresource=status", "--type=merge", "-p", patch)


def revisions(lab: Lab) -> dict[str, str]:
    return {name: each["metadata"]["annotations"][REVISION] for name, each in lab.sets(WEB).items()}


@pytest.mark.parametrize("revision", [3, 1, 0], ids=["new-template", "revert-to-empty-set", "revert-to-permitted-set"])
def test_cluster_api_removes_no_machine_while_the_gate_rejects_a_new_machine_set_revision(
    new_lab: NewLab, revision: int
) -> None:
    lab = new_lab({CP: 1, WEB: 2})
    for each in (1, 2):
        lab.commit(each, WEB)
        wait_for("the MachineSet", lambda each=each: version(WEB, each) in lab.sets(WEB))
    before, old = revisions(lab), lab.sets(WEB)[version(WEB, 0)]["metadata"]
    set_status(lab, {"currentSets": {WEB: lab.sets(WEB)[version(WEB, 2)]["metadata"]["name"]}})
    lab.assert_held(2)
    lab.commit(revision, WEB)
    lab.assert_held(2)
    permit = {"kind": "MachineSet", "floor": 1, "ready": 2} | {key: old[key] for key in ("name", "uid", "generation")}
    set_status(lab, {"permits": [permit]})
    lab.assert_held(10)
    assert (revisions(lab), lab.seen.outstanding) == (before, [permit])
    assert "previous one is still pending" in lab.kubectl("get", "events", "--field-selector", "type=Warning")

    set_status(lab, {"currentSets": None})
    lab.wake_controllers()
    wait_for("the new revision", lambda: revisions(lab) == before | {version(WEB, revision): "4"})
    if revision:  # the permit was valid all along
        wait_for("a departure", lambda: lab.seen.departures)
    assert lab.seen.violations() == []


@pytest.mark.parametrize(("layout", "up_to_date"), [(TALOS, (None, None)), (KUBEADM, (3, 0))], ids=["talos", "kubeadm"])
def test_status_of_the_cluster_object_reports_the_control_planes_replica_counts(
    new_lab: NewLab, layout: Layout, up_to_date: tuple[int | None, int | None]
) -> None:
    """The Talos provider implements the v1beta1 contract without `updatedReplicas`, so `upToDateReplicas` is absent."""
    lab = new_lab({CP: 3}, layout=layout)

    def counts() -> tuple[int | None, int | None]:
        status = lab.management.get("clusters", CLUSTER, lab.namespace)["status"]["controlPlane"]
        return status.get("desiredReplicas"), status.get("upToDateReplicas")

    wait_for("the counts at rest", lambda: counts() == (3, up_to_date[0]), 30, 3)
    lab.commit(1, CP)
    lab.assert_held(5)
    wait_for("the counts after a commit", lambda: counts() == (3, up_to_date[1]), 30, 3)

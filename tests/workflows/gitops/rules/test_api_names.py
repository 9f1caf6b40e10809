"""Kinds and fields unknown to the API server are reported, because they would pass every other rule."""

from pathlib import Path

import pytest

from tests.support.verify.topology import item
from tests.support.verify.trees import ruled
from workflows.gitops.rules.spelling import check_spelling

CORE, PLANE = "cluster.x-k8s.io", "controlplane.cluster.x-k8s.io"
OLD, NEW = "{infrastructureTemplate: {name: a}}", "{machineTemplate: {spec: {infrastructureRef: {name: a}}}}"
WORKERS = "{template: {spec: {infrastructureRef: {%s: a}}}}"


@pytest.mark.parametrize(
    ("version", "kind", "spec", "wrong"),
    [
        *((f"{CORE}/v1beta2", kind, "{}", True) for kind in ("Machinedeployment", "MachineDeployments", "Clustre")),
        *((f"{CORE}/v1beta2", kind, "{}", False) for kind in ("MachineSet", "MachinePool", "MachineDeploymentList")),
        (f"{PLANE}/v1alpha3", "TalosControlPlan", "{}", True),
        *((f"{PLANE}/v1beta1", kind, "{}", False) for kind in ("K0sControlPlaneTemplate", "KopsControlPlane")),
        ("example.org/v1", "Clusters", "{}", False),
        (f"{PLANE}/v1beta1", "TalosControlPlane", OLD, True),
        (f"{PLANE}/v1beta1", "TalosControlPlane", NEW, False),
        (f"{PLANE}/v1alpha3", "TalosControlPlane", NEW, True),
        (f"{PLANE}/v1alpha3", "TalosControlPlane", OLD, False),
        (f"{CORE}/v1beta2", "MachineDeployment", WORKERS % "apiVersion", True),
        (f"{CORE}/v1beta1", "MachineDeployment", WORKERS % "apiVersion", False),
        (f"{CORE}/v1beta1", "MachineDeployment", WORKERS % "apiGroup", True),
        (f"{CORE}/v1beta2", "Cluster", "{controlPlaneRef: {apiVersion: a}}", True),
    ],
)
def test_verify_reports_a_misspelt_kind_and_a_field_that_belongs_to_another_api_version(
    version: str, kind: str, spec: str, wrong: bool, tmp_path: Path
) -> None:
    found = ruled(tmp_path, {"a.yaml": item(version, kind, "a", spec)}, check_spelling)
    assert [(each.rule, each.severity) for each in found] == [("malformed", "error")] * wrong

"""An object at an invented later API version is "not known": neither malformed, nor another program's, nor harmless."""

import re
from pathlib import Path

import pytest

from tests.support.plan.removals import NONE, compare, outputs
from tests.support.verify.talos_versions import edited, item, pools, site, topology
from tests.support.verify.trees import committed, written
from workflows.gitops.findings import Severity
from workflows.gitops.verification import verify_folder
from workflows.plan.document import of_files

POOLS, TOPOLOGY = pools("v1beta2"), topology("v1beta2")
KUBEADM = item("controlplane.cluster.x-k8s.io/v1beta2", "KubeadmControlPlane", "other", "replicas: 3")
TREES = {
    "Cluster": TOPOLOGY,
    "ClusterClass": TOPOLOGY,
    "TalosControlPlaneTemplate": TOPOLOGY,
    "MachineDeployment": POOLS,
    "TalosControlPlane": POOLS,
    "TalosConfigTemplate": POOLS,
    "KubeadmControlPlane": POOLS + KUBEADM,
}
SPECS = {
    "same": None,
    "empty": "{}",
    "moved": (
        "{replicas: {min: 3}, version: {kubernetes: 1}, topology: {classRef: [a]}, machineTemplate: {spec: "
        "{infrastructureRef: {id: a}}}, infrastructureTemplate: a, controlPlane: {templateRef: {id: a}}, template: "
        "{spec: {strategicPatches: [{a: b}], infrastructureRef: {apiVersion: a/b}, rolloutStrategy: 3}}}"
    ),
}
EACH_KIND = pytest.mark.parametrize("kind", TREES)


def at(kind: str, version: str, spec: str = "same") -> str:
    pattern = rf"/v1beta2(\nkind: {kind}\n.*\nspec: )(.*)"
    text, count = re.subn(pattern, lambda match: f"/{version}{match[1]}{SPECS[spec] or match[2]}", TREES[kind])
    assert count == 1
    return text


@EACH_KIND
@pytest.mark.parametrize(
    ("version", "spec"),
    [
        ("v1", "moved"),
        pytest.param("v1beta3", "same", marks=pytest.mark.deep),
        pytest.param("v2alpha1", "empty", marks=pytest.mark.deep),
    ],
)
@pytest.mark.parametrize("provider", ["talos", "talos-community"])
def test_verify_says_only_that_it_is_not_known(
    kind: str, version: str, spec: str, provider: str, tmp_path: Path
) -> None:
    before, after = TREES[kind], at(kind, version, spec)
    if provider == "talos":  # it has no v1beta2
        before, after = (re.sub(r"/v1beta2(\nkind: Talos)", r"/v1beta1\1", text) for text in (before, after))
    folder = written(committed(written(tmp_path, site(before, provider))), site(after, provider))
    findings = [each for each in verify_folder(str(folder)).findings if "lab/" in each.place.path]

    assert {(each.rule, each.severity) for each in findings} == {("unread", Severity.WARNING)}
    (own,) = (each.description for each in findings if each.object_kind == kind)
    assert f"/{version} is not known: the newest known API version is v1beta2" in own


def assert_unread(folder: Path, before: str, after: str) -> None:
    found = compare(folder, site(before), site(after))
    plan = of_files(found)
    assert plan.unread
    assert (found.rollouts_by_cluster, found.reductions_by_cluster, found.growths_by_cluster) == ({}, {}, {})
    assert any("is not known: the newest known API version is v1beta2" in notice.cause for notice in found.notices)
    assert [text for text in outputs(plan) if NONE in text] == []


@EACH_KIND
@pytest.mark.parametrize(
    ("version", "spec"),
    [
        ("v1beta3", "same"),
        pytest.param("v1", "moved", marks=pytest.mark.deep),
        pytest.param("v2alpha1", "empty", marks=pytest.mark.deep),
    ],
)
def test_plan_cannot_tell_what_a_move_to_it_does(kind: str, version: str, spec: str, tmp_path: Path) -> None:
    assert_unread(tmp_path, TREES[kind], at(kind, version, spec))


@EACH_KIND
def test_plan_cannot_tell_what_an_edit_of_it_does(kind: str, tmp_path: Path) -> None:
    assert_unread(tmp_path, at(kind, "v1", "empty"), at(kind, "v1", "moved"))


@EACH_KIND
def test_plan_cannot_tell_what_a_move_back_does(kind: str, tmp_path: Path) -> None:
    assert_unread(tmp_path, at(kind, "v1", "empty"), TREES[kind])


def test_plan_cannot_tell_what_an_edited_class_does_to_it(tmp_path: Path) -> None:
    before = at("Cluster", "v1")
    assert_unread(
        tmp_path, before, edited(before, "MetalMachineTemplate, name: metal}", "MetalMachineTemplate, name: metal-2}")
    )


def test_plan_still_predicts_the_other_pools(tmp_path: Path) -> None:
    before = at("TalosControlPlane", "v1", "moved")
    found = compare(tmp_path, site(before), site(edited(before, "v1.35.0", "v1.35.1")))
    assert [change.pool.name for changes in found.rollouts_by_cluster.values() for change in changes] == ["workers"]


def test_older_unsupported_version_is_still_malformed(tmp_path: Path) -> None:
    findings = verify_folder(str(written(tmp_path, site(at("MachineDeployment", "v1alpha4"))))).findings
    assert ("malformed", Severity.ERROR) in {(each.rule, each.severity) for each in findings}

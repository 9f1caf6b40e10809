"""References between objects: each is resolved in the tree, or reported with the available alternatives."""

from pathlib import Path

import pytest

from tests.support.verify.trees import CLUSTER, application, loaded, report, ruled, told, written
from workflows.gitops.clusters.references import declared_cluster_name
from workflows.gitops.rules.dangling_references import check_references

WORKERS, CONTROL_PLANE = "MachineDeployment default/homelab-workers", "TalosControlPlane default/homelab-cp"
INFRASTRUCTURE = (
    "infrastructureRef: {apiGroup: infrastructure.cluster.x-k8s.io, kind: MetalMachineTemplate, name: homelab}"
)


@pytest.mark.parametrize(
    ("old", "new", "of", "missing"),
    [
        ("TalosConfigTemplate, name: homelab-v1}}\n", "TalosConfigTemplate, name: x}}\n", WORKERS, "TalosConfigTemplate default/x"),
        ("TalosConfigTemplate, name: homelab-v1}}\n", "KubeadmConfigTemplate, name: x}}\n", WORKERS, "KubeadmConfigTemplate default/x"),
        ("homelab\n  controlPlaneConfig", "homelab\n    namespace: other\n  controlPlaneConfig", CONTROL_PLANE, "MetalMachineTemplate other/homelab"),
        ("cluster-name: homelab}\n  annotations", "cluster-name: x}\n  annotations", CONTROL_PLANE, "Cluster default/x"),
        ("name: homelab-cp}", "name: x}", "Cluster default/homelab", "TalosControlPlane default/x"),
        ("  controlPlaneRef", f"  {INFRASTRUCTURE.replace('homelab', 'x')}\n  controlPlaneRef", "Cluster default/homelab", "MetalMachineTemplate default/x"),
    ],
)  # fmt: skip
def test_reference_to_missing_object_is_an_error(old: str, new: str, of: str, missing: str, tmp_path: Path) -> None:
    (found,) = ruled(tmp_path, {"x.yaml": CLUSTER.replace(old, new)}, check_references)
    assert found.rule == "reference"
    assert str(found.severity) == "error"
    assert found.subject == of
    assert missing in found.description


def test_dangling_reference_is_reported_at_its_line(tmp_path: Path) -> None:
    text = CLUSTER.replace("    name: homelab\n  controlPlaneConfig", "    name: gone\n  controlPlaneConfig")
    assert told(written(tmp_path, {"x.yaml": text}), "reference") == [("error", "    name: gone")]


@pytest.mark.parametrize(
    ("new", "command"),
    [
        (
            "infrastructureRef: {apiGroup: infrastructure.cluster.x-k8s.io, kind: OtherTemplate, name: homelab}",
            "kubectl -n default get othertemplate.infrastructure.cluster.x-k8s.io homelab",
        ),
        (
            "infrastructureRef: {apiVersion: x.io/v1, kind: Other, namespace: a, name: b}",
            "kubectl -n a get other.x.io b",
        ),
        ("infrastructureRef: {apiVersion: v1, kind: Secret, name: b}", "kubectl -n default get secret b"),
        ("infrastructureRef: {kind: 'a b', namespace: '-x', name: '-y'}", "kubectl -n NAMESPACE get KIND NAME"),
    ],
)
def test_verify_warns_and_suggests_kubectl_get_if_the_repository_has_no_object_of_a_referenced_kind(
    new: str, command: str, tmp_path: Path
) -> None:
    assert INFRASTRUCTURE in CLUSTER
    findings = report(written(tmp_path, {"x.yaml": CLUSTER.replace(INFRASTRUCTURE, new)})).findings
    found = [each for each in findings if each.rule == "reference"]
    assert [(each.next_command, str(each.severity)) for each in found] == [(command, "warning")]


def test_reference_to_unapplied_object_is_a_warning_that_names_its_file(tmp_path: Path) -> None:
    head, _, template = CLUSTER.partition("---\napiVersion: infrastructure")
    template, _, rest = template.partition("---\n")
    files = {"lab/all.yaml": f"{head}---\n{rest}", "x/t.yaml": f"# aside\napiVersion: infrastructure{template}"}
    findings = report(written(tmp_path, files | {"by.yaml": application()})).findings
    found = [each for each in findings if each.rule == "reference"]
    assert {str(each.severity) for each in found} == {"warning"}
    assert all(f"which is in {tmp_path}/x/t.yaml:2, but nothing" in each.description for each in found)


def test_unknown_cluster_name_is_reported_once_at_its_first_occurrence(tmp_path: Path) -> None:
    text = CLUSTER.replace("\n  clusterName: homelab\n  replicas: 4", "\n  clusterName: x\n  replicas: 4")
    assert told(written(tmp_path, {"x.yaml": text}), "reference") == [("error", "  clusterName: x")]
    both = text.replace(
        "  template:\n    spec:\n      clusterName: homelab\n", "  template:\n    spec:\n      clusterName: x\n", 1
    )
    assert told(written(tmp_path, {"x.yaml": both}), "reference") == [("error", "  clusterName: x")]
    only = CLUSTER.replace("    spec:\n      clusterName: homelab\n", "    spec:\n      clusterName: x\n", 1)
    assert told(written(tmp_path, {"x.yaml": only}), "reference") == [("error", "      clusterName: x")]


def test_dangling_reference_lists_at_most_four_alternatives(tmp_path: Path) -> None:
    template = (
        "apiVersion: infrastructure.cluster.x-k8s.io/v1alpha3\nkind: MetalMachineTemplate\nmetadata: {{name: {0}}}\n"
    )
    files = {"x.yaml": CLUSTER.replace(INFRASTRUCTURE, INFRASTRUCTURE.replace("name: homelab", "name: x"))}
    (found,) = ruled(tmp_path, files | {f"{name}.yaml": template.format(name) for name in "abcde"}, check_references)
    listed = ", ".join(f"MetalMachineTemplate {name}" for name in "abcd")
    assert found.description.endswith(f"; the tree has {listed} and 2 more")


@pytest.mark.parametrize(
    ("spec", "label", "name"),
    [("clusterName: a", "b", "a"), ("replicas: 1", "b", "b"), ("replicas: 1", "''", "")],
    ids=["field", "label", "neither"],
)
def test_cluster_of_an_object_comes_from_spec_cluster_name_or_else_from_its_cluster_name_label(
    spec: str, label: str, name: str, tmp_path: Path
) -> None:
    text = f"kind: X\napiVersion: x/v1\nmetadata: {{labels: {{cluster.x-k8s.io/cluster-name: {label}}}}}\nspec: {{{spec}}}\n"
    (item,) = loaded(tmp_path, {"x.yaml": text}).raw_objects
    assert declared_cluster_name(item) == name

"""Tests that `verify` reports a commit that changes an immutable field of an existing Cluster API object."""

from pathlib import Path

import pytest

from tests.support.verify.topology import CLASS, OLD_CLASS
from tests.support.verify.topology import CLUSTER as CLASSY
from tests.support.verify.trees import compared, line_of, part

REFUSED = "must not: the API server refuses that; give it a new name"
TALOS = """\
apiVersion: controlplane.cluster.x-k8s.io/v1beta2
kind: TalosControlPlane
metadata: {name: cp, namespace: default}
spec:
  machineTemplate:
    spec:
      infrastructureRef:
        apiGroup: infrastructure.cluster.x-k8s.io
        kind: MetalMachineTemplate
        name: one
"""
CHECK = (
    "apiVersion: cluster.x-k8s.io/{0}\nkind: MachineHealthCheck\nmetadata: {{name: x}}\nspec:\n  clusterName: north\n"
)


def told(folder: Path, before: str, after: str) -> list[tuple[str, str]]:
    """Return the text and source line of each `immutable` finding for this change."""
    found = [each for each in compared(folder, {"x.yaml": before}, {"x.yaml": after}) if each.rule == "immutable"]
    assert {(str(each.severity), each.next_command) for each in found} <= {
        ("error", f"git diff HEAD -- {folder}/x.yaml")
    }
    return [(each.description, line_of(each).strip()) for each in found]


@pytest.mark.parametrize(
    ("text", "old", "new", "field"),
    [
        (part("workers"), "\n  clusterName: homelab", "\n  clusterName: north", "spec.clusterName"),
        (part("storage"), "\n  clusterName: homelab", "\n  clusterName: north", "spec.clusterName"),
        (CHECK.format("v1beta1"), "clusterName: north", "clusterName: south", "spec.clusterName"),
        (CHECK.format("v1beta2"), "clusterName: north", "clusterName: south", "spec.clusterName"),
        (TALOS, "kind: MetalM", "kind: DevM", "spec.machineTemplate.spec.infrastructureRef.kind"),
        (TALOS, "apiGroup: infra", "apiGroup: x.infra", "spec.machineTemplate.spec.infrastructureRef.apiGroup"),
        (TALOS, "name: one", "name: two", ""),
        (TALOS.replace("v1beta2", "v1alpha3"), "kind: MetalM", "kind: DevM", ""),
        (TALOS.replace("TalosControlPlane", "KubeadmControlPlane"), "kind: MetalM", "kind: DevM", ""),
    ],
)
def test_change_to_immutable_field_is_reported_at_its_line(
    text: str, old: str, new: str, field: str, tmp_path: Path
) -> None:
    assert old in text
    expected = [(f"{field} differs from HEAD, {REFUSED}", new.strip())] if field else []
    found = told(tmp_path, text, text.replace(old, new))
    assert [(said, line[: len(new.strip())]) for said, line in found] == expected


@pytest.mark.parametrize("field", ["controlPlaneRef", "infrastructureRef"])
def test_control_plane_ref_or_infrastructure_ref_of_a_cluster_may_be_changed_but_not_removed(
    field: str, tmp_path: Path
) -> None:
    head = "apiVersion: cluster.x-k8s.io/v1beta2\nkind: Cluster\nmetadata: {name: x}\nspec:\n  paused: false\n"
    one, two = (f"{head}  {field}: {{kind: A, name: {name}}}\n" for name in ("one", "two"))
    assert told(tmp_path, one, two) == []
    assert told(tmp_path, head, one) == []
    assert told(tmp_path, one, head) == [
        (f"spec.{field} has been removed since HEAD, must stay: the API server refuses that", "spec:")
    ]


def test_topology_cannot_be_added_to_or_removed_from_existing_cluster(tmp_path: Path) -> None:
    without = f"{CLASSY.partition('  topology')[0]}  paused: false\n"
    gone = "spec.topology has been removed since HEAD, must stay: the API server refuses that"
    assert told(tmp_path, CLASSY, without) == [(gone, "spec:")]
    new = "spec.topology is new since HEAD, must not be: the API server refuses it for a Cluster that exists"
    assert told(tmp_path, without, CLASSY) == [(new, "topology:")]
    assert told(tmp_path, CLASSY, CLASSY.replace("v1.36.1", "v1.36.2")) == []
    mark = "unsafe.topology.cluster.x-k8s.io/disable-update-class-name-check: ''"
    allowed = CLASSY.replace("namespace: default}", f"namespace: default, annotations: {{{mark}}}}}")
    assert told(tmp_path, without, allowed) == []
    assert told(tmp_path, TALOS, f"{TALOS}  topology: {{a: b}}\n") == []


@pytest.mark.parametrize("text", [CLASS, OLD_CLASS], ids=["v1beta2", "v1beta1"])
def test_cluster_class_cannot_change_the_kinds_of_its_templates(text: str, tmp_path: Path) -> None:
    """Changing a template's kind is an error, except for the bootstrap template of a worker pool."""
    assert told(tmp_path, text, text.replace("TalosConfigTemplate", "OtherConfigTemplate")) == []
    assert told(tmp_path, text, text.replace("name: machines", "name: others")) == []
    other = text.replace("kind: MetalMachineTemplate", "kind: DevMachineTemplate")
    found = told(tmp_path, text, other)
    assert len(found) == (2 if text == CLASS else 1)
    assert all(
        said.startswith("refers to a DevMachineTemplate, to a MetalMachineTemplate at HEAD, must") for said, _ in found
    )
    group = text.replace("controlplane.cluster.x-k8s.io/v1beta1, kind", "x.cluster.x-k8s.io/v1beta1, kind")
    assert len(told(tmp_path, text, group)) == 1
    assert told(tmp_path, text, text.replace("- class: small", "- class: new")) == []


SELECTOR = "  selector:\n    matchLabels:\n      {0}\n"
LABELS = "  template:\n    metadata: {{labels: {{{0}}}}}\n"


@pytest.mark.parametrize(
    ("had", "old", "new", "lost"),
    [
        ("", "", "cluster.x-k8s.io/deployment-name: homelab-workers", False),
        ("", "", "cluster.x-k8s.io/cluster-name: homelab", False),
        ("", "", "pool: a", True),
        ("pool: a", "", "pool: a", False),
        ("pool: a", "", "pool: b", True),
        ("", "pool: a", "pool: a", False),
        ("", "pool: a", "pool: b", True),
        ("", "pool: a", "", False),
    ],
)
def test_verify_reports_a_changed_selector_that_no_longer_matches_the_existing_machines(
    had: str, old: str, new: str, lost: bool, tmp_path: Path
) -> None:
    """A selector that matches no existing Machine is an error: the API server accepts it, and Cluster API would create
    a second set of machines.
    """

    def pool(labels: str, selector: str) -> str:
        text = part("workers")
        assert "  template:\n" in text
        parts = (SELECTOR.format(selector) if selector else "") + (LABELS.format(labels) if labels else "  template:\n")
        return text.replace("  template:\n", parts)

    found = told(tmp_path, pool(had, old), pool(new, new))
    text = "spec.selector asks for pool, which its machines do not have, must not: Cluster API would count none of them, and make as many new ones"
    assert found == [(text, new)] * lost

"""Tests of `verify` on small edits to valid example repositories, and on rollout strategies set
through a ClusterClass.
"""

from pathlib import Path

import pytest

from tests.support.verify.layout import LAYOUTS
from tests.support.verify.trees import written
from workflows.gitops.verification import verify_folder

KEY = "resource.customizations.health.cluster.x-k8s.io_MachineDeployment"
WITH_KEY = f"argocd-cm, namespace: argocd}}\ndata:\n  {KEY}"
GENERATED = (
    "configMapGenerator: [{name: argocd-cm, literals: ['" + KEY + "=x'], options: {disableNameSuffixHash: true}}]\n"
)


@pytest.mark.parametrize(
    ("name", "edits", "expected"),
    [
        (
            "plain",
            {"home/argo.yaml": (WITH_KEY, "other}\ndata:\n  x"), "cm/kustomization.yaml": ("", GENERATED)},
            set(),
        ),
        ("plain", {"home/argo.yaml": (f"  {KEY}", "  kustomize.buildOptions")}, {("health-override", "error")}),
        (
            "clusters",
            {"clusters/north/all.yaml": ("name: north-cp\n  namespace: default", "name: north-cp\n  namespace: other")},
            {("reference", "error")},
        ),
        ("clusters", {"clusters/north/all.yaml": ("namespace: default", 'namespace: "${NAMESPACE}"')}, set()),
        ("flux", {"machines/workers/w1.yaml": ("maxSurge: 0", 'maxSurge: "${SURGE}"')}, {("max-surge", "error")}),
        ("flux", {"machines/workers/w1.yaml": ("    type: RollingUpdate\n", "")}, set()),
        (
            "patches",
            {"lab/kustomization.yaml": ("namespace: capi", "namespace: capi\nresources: [x]")},
            {("not-yaml", "error")},
        ),
    ],
)
def test_verify_reports_harmful_edits_to_a_valid_repository_but_not_harmless_ones(
    name: str,
    edits: dict[str, tuple[str, str]],
    expected: set[tuple[str, str]],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.chdir(LAYOUTS[name].written(tmp_path))
    for path, (old, new) in edits.items():
        file = Path(path)
        file.parent.mkdir(exist_ok=True)
        text = file.read_text() if file.exists() else ""
        assert old in text
        file.write_text(text.replace(old, new) if old else text + new)
    findings = verify_folder(".").findings
    assert {(each.rule, str(each.severity)) for each in findings} >= expected, findings
    assert bool(expected) == bool(findings), findings


CLASSY = """
apiVersion: cluster.x-k8s.io/{0}
kind: Cluster
metadata: {{name: classy, namespace: default}}
spec:
  topology:
    {1}
    version: v1.36.1
    workers:
      machineDeployments:
      - {{class: metal, name: pool, replicas: 3{2}}}
---
apiVersion: cluster.x-k8s.io/{3}
kind: ClusterClass
metadata: {{name: talos, namespace: default}}
spec: {{workers: {{machineDeployments: [{{class: metal{4}}}]}}}}
"""
OLD_STYLE, NEW_STYLE = (
    ", strategy: {{rollingUpdate: {{maxSurge: {0}}}}}",
    ", rollout: {{strategy: {{rollingUpdate: {{maxSurge: {0}}}}}}}",
)
SURGE = {"v1beta1": OLD_STYLE, "v1beta2": NEW_STYLE}
CLASS = {"v1beta1": "class: talos", "v1beta2": "classRef: {name: talos}"}


@pytest.mark.parametrize("version", SURGE)
@pytest.mark.parametrize("of_class", SURGE)
@pytest.mark.parametrize(
    ("own", "inherited", "wrong"),
    [("0", "1", False), ("1", "0", True), ("", "0", False), ("", "1", True), ("", "", True)],
)
def test_topology_pool_uses_strategy_of_cluster_or_else_of_its_class(
    version: str, of_class: str, own: str, inherited: str, wrong: bool, tmp_path: Path
) -> None:
    pool, above = own and SURGE[version].format(own), inherited and SURGE[of_class].format(inherited)
    text = CLASSY.format(version, CLASS[version], pool, of_class, above)
    found = verify_folder(str(written(tmp_path, {"c.yaml": text}))).findings
    surging = {("max-surge", "error"), ("max-unavailable", "error")}  # with a surge, absent means none unavailable
    assert {(each.rule, str(each.severity)) for each in found} == (surging if wrong else set())
    known = text.replace(
        "class: metal, name", "class: other, name"
    )  # nothing is known about a class that is not in the tree
    rules = {each.rule for each in verify_folder(str(written(tmp_path, {"c.yaml": known}))).findings}
    assert rules == {"unread", *(["max-surge", "max-unavailable"] if own == "1" else [])}


CLASSY_CONTROL_PLANE = """
apiVersion: cluster.x-k8s.io/v1beta2
kind: Cluster
metadata: {{name: classy, namespace: default}}
spec: {{topology: {{classRef: {{name: talos}}, version: v1.36.1, controlPlane: {{replicas: {0}}}}}}}
---
apiVersion: cluster.x-k8s.io/v1beta2
kind: ClusterClass
metadata: {{name: talos, namespace: default}}
spec: {{controlPlane: {{{1}: {{apiVersion: {2}/v1alpha3, kind: {3}, name: cp}}}}}}
---
apiVersion: {2}/v1alpha3
kind: {3}
metadata: {{name: cp, namespace: default}}
spec: {{template: {{spec: {{{4}}}}}}}
"""
TALOS = ("controlplane.cluster.x-k8s.io", "TalosControlPlaneTemplate")


@pytest.mark.parametrize(
    ("replicas", "reference", "kind", "strategy", "expected"),
    [
        (3, "templateRef", TALOS, "rolloutStrategy: {rollingUpdate: {maxSurge: 0}}", set()),
        (3, "templateRef", TALOS, "", {"max-surge"}),
        (1, "templateRef", TALOS, "", {"control-plane-size"}),
        (1, "ref", TALOS, "", {"control-plane-size"}),
        (3, "templateRef", TALOS, "rolloutStrategy: {rollingUpdate: {maxSurge: 1}}", {"max-surge"}),
        ("", "templateRef", TALOS, "rolloutStrategy: {type: OnDelete}", set()),
        (1, "templateRef", (TALOS[0], "KubeadmControlPlaneTemplate"), "", {"control-plane-size"}),
        (1, "templateRef", (TALOS[0], "RKE2ControlPlaneTemplate"), "", {"unread"}),
    ],
)
def test_verify_checks_the_size_and_rollout_strategy_of_a_control_plane_defined_by_a_cluster_class(
    replicas: object, reference: str, kind: tuple[str, str], strategy: str, expected: set[str], tmp_path: Path
) -> None:
    text = CLASSY_CONTROL_PLANE.format(replicas, reference, *kind, strategy)
    rules = {each.rule for each in verify_folder(str(written(tmp_path, {"c.yaml": text}))).findings}
    assert rules == expected

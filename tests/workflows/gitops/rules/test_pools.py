"""Pool strategies and sizes: each mistake is reported at its field, or where the missing field belongs."""

from pathlib import Path

import pytest

from tests.support.verify.trees import CLUSTER, line_of, part, ruled
from workflows.gitops.rules.pools import check_pools

WORKERS = "MachineDeployment default/homelab-workers"
STORAGE = "MachineDeployment default/homelab-storage"
"""The display name of the test cluster's MachineDeployment that uses the v1beta1 fields."""
CONTROL_PLANE = "TalosControlPlane default/homelab-cp"


@pytest.mark.parametrize(
    ("name", "old", "new", "rule", "of"),
    [
        ("workers", "type: RollingUpdate", "type: OnDelete", "strategy", WORKERS),
        ("workers", 'maxSurge: "0%"', 'maxSurge: "10%"', "max-surge", WORKERS),
        ("workers", "maxUnavailable: 1", "maxUnavailable: 2", "max-unavailable", WORKERS),
        ("workers", "replicas: 4", "replicas: four", "malformed", WORKERS),
        ("storage", "  strategy:", "  strategy:\n    type: OnDelete", "strategy", STORAGE),
        ("storage", "maxSurge: 0", "maxSurge: ${SURGE}", "max-surge", STORAGE),
        ("storage", "apiVersion: cluster.x-k8s.io/v1beta1\nkind: MachineDeployment", "kind: MachineDeployment\napiVersion: cluster.x-k8s.io/v1alpha4", "malformed", STORAGE),
        ("control-plane", "type: RollingUpdate", "type: OnDelete", "strategy", CONTROL_PLANE),
        ("control-plane", "maxSurge: 0", "maxSurge: 1", "max-surge", CONTROL_PLANE),
        ("control-plane", "replicas: 3", "replicas: 2", "control-plane-size", CONTROL_PLANE),
    ],
)  # fmt: skip
def test_invalid_strategy_or_size_of_a_pool_is_reported_at_its_field(
    name: str, old: str, new: str, rule: str, of: str, tmp_path: Path
) -> None:
    (found,) = ruled(tmp_path, {"x.yaml": part(name).replace('"33%"', "1").replace(old, new)}, check_pools)
    assert (found.rule, str(found.severity), found.subject) == (rule, "error", of)
    assert line_of(found).strip() == new.splitlines()[-1].strip()


def test_a_pool_of_workers_may_have_one_machine(tmp_path: Path) -> None:
    """Only the control plane needs three machines, for etcd."""
    assert ruled(tmp_path, {"x.yaml": CLUSTER.replace("replicas: 4", "replicas: 1")}, check_pools) == []


OF_A_CLASS = """\
apiVersion: v1
kind: ConfigMap
metadata: {name: talos, namespace: default}
---
apiVersion: cluster.x-k8s.io/v1beta2
kind: ClusterClass
metadata: {name: talos, namespace: default}
spec:
  controlPlane: {templateRef: {apiVersion: controlplane.cluster.x-k8s.io/v1alpha3, kind: TalosControlPlaneTemplate, name: talos}}
  workers:
    machineDeployments:
    - class: metal
    - class: surging
      rollout: {strategy: {rollingUpdate: {maxSurge: 1, maxUnavailable: 1}}}  # of the class
---
apiVersion: controlplane.cluster.x-k8s.io/v1alpha3
kind: TalosControlPlaneTemplate
metadata: {name: talos, namespace: default}
spec:
  template:
    spec:
      rolloutStrategy: {rollingUpdate: {maxSurge: 0}}  # of the template
---
apiVersion: cluster.x-k8s.io/v1beta2
kind: Cluster
metadata: {name: lab, namespace: default}
spec:
  topology:
    classRef: {name: talos}
    version: v1.36.1
    controlPlane:
      replicas: 3
    workers:
      machineDeployments:
      - {class: elsewhere, name: unknown}
      - {class: metal, name: own, rollout: {strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}}}
"""


OWN = "name: own, rollout: {strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}}"
ITS_CONTROL_PLANE, ITS_POOL = "TalosControlPlane default/lab-control-plane", "MachineDeployment default/lab-own"


@pytest.mark.parametrize(
    ("old", "new", "of", "line"),
    [
        ("      replicas: 3\n", "      replicas: 1\n", ITS_CONTROL_PLANE, "      replicas: 1"),
        ("{maxSurge: 0}}  #", "{maxSurge: 1}}  #", ITS_CONTROL_PLANE, "# of the template"),
        ("maxSurge: 0, max", "maxSurge: 1, max", ITS_POOL, "name: own"),
        (OWN, f"replicas: 4, {OWN.replace('1', '50%')}", ITS_POOL, "name: own"),
        ("Template\nmetadata: {name: talos", "Template\nmetadata: {name: x", "", ""),
        ("classRef: {name: talos}", "classRef: {name: x}", "", ""),
        ("class: metal, name: own", "class: surging, name: own", "", ""),
        (OWN, "name: own", ITS_POOL, "name: own"),
        (f"metal, {OWN}", "surging, name: own", ITS_POOL, "# of the class"),
    ],
)
def test_finding_for_a_cluster_class_pool_points_at_the_line_that_sets_the_wrong_value(
    old: str, new: str, of: str, line: str, tmp_path: Path
) -> None:
    assert old in OF_A_CLASS
    found = ruled(tmp_path, {"x.yaml": OF_A_CLASS.replace(old, new)}, check_pools)
    assert {each.subject for each in found} == {of} - {""}
    assert all(line in line_of(each) for each in found)


def test_cluster_class_in_another_namespace_is_not_used(tmp_path: Path) -> None:
    text = OF_A_CLASS.replace(f"metal, {OWN}", "surging, name: own")
    head = "kind: ClusterClass\nmetadata: {name: talos, namespace: "
    assert [each.rule for each in ruled(tmp_path, {"x.yaml": text}, check_pools)] == ["max-surge"]
    assert ruled(tmp_path, {"x.yaml": text.replace(f"{head}default", f"{head}aside")}, check_pools) == []


def test_pool_without_replicas_uses_the_autoscaler_minimum_size(tmp_path: Path) -> None:
    limits = "".join(
        f'    cluster.x-k8s.io/cluster-api-autoscaler-node-group-{each}-size: "6"\n' for each in ("min", "max")
    )
    before, _, after = part("storage").partition("  annotations:\n")
    scaled = f"{before}  annotations:\n{limits}{after}".replace("33%", "34%")
    assert ruled(tmp_path, {"x.yaml": scaled}, check_pools) == []
    (found,) = ruled(tmp_path, {"x.yaml": scaled.replace("  replicas: 3\n", "")}, check_pools)
    assert found.description.startswith("maxUnavailable is '34%' = 2 of 6, must be 1")

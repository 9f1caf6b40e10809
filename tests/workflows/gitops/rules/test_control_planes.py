"""Tests that `verify` and `plan --git` read the fields of each supported control-plane kind, and report unsupported
kinds.
"""

from pathlib import Path
from time import gmtime, strftime

import pytest

from tests.support.plan.removals import NONE, compare, outputs
from tests.support.verify.trees import written
from workflows.gitops.verification import verify_folder
from workflows.plan.document import of_files

GROUP = "controlplane.cluster.x-k8s.io"
MACHINES = "{apiGroup: infrastructure.cluster.x-k8s.io, kind: Metal3MachineTemplate, name: metal}"
STRATEGY = "{type: RollingUpdate, rollingUpdate: {maxSurge: 0}}"
KUBEADM_CONFIG = """\
  kubeadmConfigSpec:
    clusterConfiguration: {dns: {imageTag: v1.11.1}, apiServer: {certSANs: [san-1]}}
    initConfiguration: {skipPhases: [init-1]}
    joinConfiguration: {skipPhases: [join-1]}
"""
TEMPLATES = "".join(
    f"---\napiVersion: infrastructure.cluster.x-k8s.io/v1beta1\nkind: Metal3MachineTemplate\nmetadata: {{name: {name}}}\n"
    for name in ("metal", "metal-2")
)


def control_plane(kind: str, version: str, spec: str) -> str:
    head = f"---\napiVersion: {GROUP}/{version}\nkind: {kind}\nmetadata: {{name: cp}}\n"
    return f"{TEMPLATES}{head}spec:\n  replicas: 3\n  version: v1.35.0\n{spec}"


KUBEADM = control_plane(
    "KubeadmControlPlane",
    "v1beta2",
    f"  rollout: {{strategy: {STRATEGY}}}\n  machineTemplate: {{spec: {{infrastructureRef: {MACHINES}}}}}\n"
    + KUBEADM_CONFIG,
)
OLD_KUBEADM = control_plane(
    "KubeadmControlPlane",
    "v1beta1",
    f"  rolloutStrategy: {STRATEGY}\n  machineTemplate: {{infrastructureRef: {MACHINES}}}\n{KUBEADM_CONFIG}",
)
COMMUNITY = control_plane(
    "TalosControlPlane",
    "v1beta1",
    f"  rolloutStrategy: {STRATEGY}\n  machineTemplate: {{spec: {{infrastructureRef: {MACHINES}}}}}\n"
    "  controlPlaneConfig: {controlplane: {generateType: controlplane, imageFactory: {extensions: [iscsi]}}}\n",
)
EACH = pytest.mark.parametrize("text", [KUBEADM, OLD_KUBEADM, COMMUNITY], ids=["kubeadm", "v1beta1", "community"])


def rules(folder: Path, text: str) -> set[str]:
    return {each.rule for each in verify_folder(str(written(folder, {"all.yaml": text}))).findings}


@EACH
@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("", "", set()),
        ("maxSurge: 0", "maxSurge: 1", {"max-surge"}),
        ("replicas: 3", "replicas: 2", {"control-plane-size"}),
        ("Template, name: metal}", "Template, name: gone}", {"reference"}),
    ],
)
def test_verify_checks_max_surge_replicas_and_references_of_kubeadm_and_community_control_planes(
    text: str, old: str, new: str, expected: set[str], tmp_path: Path
) -> None:
    assert rules(tmp_path, text.replace(old, new)) == expected


def test_v1beta1_fields_in_a_v1beta2_kubeadm_control_plane_are_reported_as_malformed(tmp_path: Path) -> None:
    assert "malformed" in rules(tmp_path, OLD_KUBEADM.replace(f"{GROUP}/v1beta1", f"{GROUP}/v1beta2"))


def test_unsupported_control_plane_kind_is_reported_as_not_verified(tmp_path: Path) -> None:
    text = KUBEADM.replace("KubeadmControlPlane", "RKE2ControlPlane").replace("maxSurge: 0", "maxSurge: 1")
    (found,) = verify_folder(str(written(tmp_path, {"all.yaml": text}))).findings
    assert (found.rule, found.subject) == ("unread", "RKE2ControlPlane cp")


AFTER = f"after: '{strftime('%Y-%m-%dT%H:%M:%SZ', gmtime())}'"


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("text", "old", "new", "field"),
    [
        (KUBEADM, "v1.35.0", "v1.35.1", "version"),
        (KUBEADM, "Template, name: metal}", "Template, name: metal-2}", "machineTemplate.spec.infrastructureRef.name"),
        (OLD_KUBEADM, "Template, name: metal}", "Template, name: metal-2}", "machineTemplate.infrastructureRef.name"),
        (KUBEADM, "rollout: {", f"rollout: {{{AFTER}, ", "rollout.after"),
        (KUBEADM, "join-1", "join-2", "kubeadmConfigSpec.joinConfiguration.skipPhases[0]"),
        (KUBEADM, "v1.11.1}, apiServer: {certSANs: [san-1", "v1.11.3}, apiServer: {certSANs: [san-2", "kubeadmConfigSpec.clusterConfiguration.apiServer.certSANs[0]"),
        (KUBEADM, ", apiServer: {certSANs: [san-1]}", "", "kubeadmConfigSpec.clusterConfiguration.apiServer"),
        (COMMUNITY, "iscsi", "zfs", "controlPlaneConfig.controlplane.imageFactory.extensions[0]"),
    ],
    ids=lambda value: "after" if AFTER in value else value[-12:],
)  # fmt: skip
def test_plan_names_the_changed_field_that_causes_machines_to_be_replaced(
    text: str, old: str, new: str, field: str, tmp_path: Path
) -> None:
    found = compare(tmp_path, {"all.yaml": text}, {"all.yaml": text.replace(old, new)})
    ((change,),) = found.rollouts_by_cluster.values()
    assert [why.split()[0] for why in change.reasons] == [field]


@pytest.mark.thorough
def test_plan_reports_no_machine_replacement_for_a_coredns_change_in_a_kubeadm_control_plane(tmp_path: Path) -> None:
    found = of_files(compare(tmp_path, {"all.yaml": KUBEADM}, {"all.yaml": KUBEADM.replace("v1.11.1", "v1.11.3")}))
    assert (found.clusters, found.unread) == ((), ())


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("before", "after"),
    [
        (KUBEADM, KUBEADM.replace("init-1", "init-2")),
        (KUBEADM, KUBEADM.replace("rollout: {", "rollout: {before: {certificatesExpiryDays: 400}, ")),
        (KUBEADM, KUBEADM.replace("rollout: {", "rollout: {after: '2026-01-01T00:00:00Z', ")),
    ],
    ids=["first machine", "certificates", "age of the machines"],
)
def test_plan_says_that_it_cannot_predict_a_rollout_if_that_depends_on_machines_in_the_live_cluster(
    before: str, after: str, tmp_path: Path
) -> None:
    found = of_files(compare(tmp_path, {"all.yaml": before}, {"all.yaml": after}))
    assert found.unread == ("KubeadmControlPlane cp",)
    assert [text for text in outputs(found) if NONE in text] == []


@pytest.mark.thorough
def test_kubeadm_may_not_skip_a_minor_version(tmp_path: Path) -> None:
    found = compare(tmp_path, {"all.yaml": KUBEADM}, {"all.yaml": KUBEADM.replace("v1.35.0", "v1.37.0")})
    assert [each.level for each in found.notices if "v1.37.0" in each.cause] == ["error"]

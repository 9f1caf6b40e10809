"""Tests of the rule for removed flags and feature gates. test_flag_table.py compares its table with the programs."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from guards.core.outcomes import Status
from guards.judge.successor import Capabilities, Successor
from guards.kube.access import BOOTSTRAP_GROUP, Kind
from guards.kube.errors import Forbidden
from guards.parameters import Scope
from guards.probes.context import ProbeContext
from guards.probes.successor_reader import read_successor
from guards.probes.successors import check_templates
from guards.shared.releases import KUBERNETES
from tests.guards.judge.kubeadm_pools import arguments, joining, kubeadm, planned, repository
from tests.guards.judge.pools import found, levels, part, successor, talos
from tests.support.core.builders import old, parameters, pool, snapshot
from tests.support.probes.workers import Stored, stored, workers

RULE = "removed_flag"
API, MANAGER, SCHEDULER, KUBELET = "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubelet"
KEYS = {API: "apiServer", MANAGER: "controllerManager", SCHEDULER: "scheduler"}
PAUSE = {"pod-infra-container-image": "hunter"}
"""A flag that the kubelet lost in 1.35."""


def with_kubeadm(component: str, flags: Any) -> dict[str, Any]:
    return joining(flags) if component == KUBELET else {"clusterConfiguration": {KEYS[component]: {"extraArgs": flags}}}


def patch(component: str, flags: Any) -> dict[str, Any]:
    section = {"extraArgs": flags}
    return {"machine": {"kubelet": section}} if component == KUBELET else {"cluster": {KEYS[component]: section}}


def document(component: str, **fields: Any) -> dict[str, Any]:
    names = {API: "KubeAPIServer", MANAGER: "KubeControllerManager", SCHEDULER: "KubeScheduler", KUBELET: "Kubelet"}
    return {"apiVersion": "v1alpha1", "kind": f"{names[component]}Config", **fields}


def operation(component: str, flags: Any) -> dict[str, Any]:
    path = "/machine/kubelet" if component == KUBELET else f"/cluster/{KEYS[component]}"
    return {"talosVersion": "v1.11", "configPatches": [{"op": "add", "path": f"{path}/extraArgs", "value": flags}]}


FORMS = {
    "kubeadm v1beta1": lambda version, name, flags: kubeadm(version, with_kubeadm(name, flags)),
    "kubeadm v1beta2": lambda version, name, flags: kubeadm(version, with_kubeadm(name, arguments(flags))),
    "strategic patch": lambda version, name, flags: successor(version, talos(patch(name, flags))),
    "JSON patch": lambda version, name, flags: successor(version, operation(name, flags)),
    "Talos 1.14": lambda version, name, flags: successor(version, talos(document(name, extraArgs=flags))),
}


def refused(machine: Successor) -> list[str]:
    return [each.waiver_name for each in found(machine, RULE) if each.level == "error"]


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize(
    ("component", "flag", "value", "last", "name"),
    [
        (API, "cloud-provider", "external", 32, "cloud-provider"),
        (API, "cloud_provider", "", 32, "cloud-provider"),
        (API, "enable-admission-plugins", "NodeRestriction,SecurityContextDeny", 29, "SecurityContextDeny"),
        (API, "feature-gates", "InPlacePodVerticalScaling=true, kube:AppArmor = true", 32, "AppArmor"),
        (MANAGER, "volume-host-cidr-denylist", "10.0.0.0/8", 30, "volume-host-cidr-denylist"),
        (SCHEDULER, "feature-gates", "SidecarContainers=false", 32, "SidecarContainers"),
        (KUBELET, "pod-infra-container-image", "pause", 34, "pod-infra-container-image"),
        (KUBELET, "feature-gates", "KMSv2=${ON}", 31, "KMSv2"),
        (API, "feature-gates", "AnyVolumeDataSource=true", 36, "AnyVolumeDataSource"),
        (API, "feature-gates", "DeclarativeValidationTakeover=true", 36, "DeclarativeValidationTakeover"),
        (API, "disable-admission-plugins", "PodGroupWorkloadExists", 36, "PodGroupWorkloadExists"),
        (MANAGER, "concurrent-service-syncs", "2", 36, "concurrent-service-syncs"),
        (KUBELET, "containerd", "/run/containerd/containerd.sock", 36, "containerd"),
        (KUBELET, "feature-gates", "SidecarContainers=true", 36, "SidecarContainers"),
        (KUBELET, "feature-gates", "HostnameOverride=false", 36, "HostnameOverride"),
    ],
)
def test_a_setting_is_refused_from_the_first_version_that_does_not_start_with_it(
    form: str, component: str, flag: str, value: str, last: int, name: str
) -> None:
    flags = {flag: value}
    assert levels(FORMS[form](f"v1.{last}.9", component, flags), RULE) == ""
    assert refused(FORMS[form](f"v1.{last + 1}.0", component, flags)) == [f"{component}/{name}"]


@pytest.mark.parametrize(
    ("component", "flags"),
    [
        (MANAGER, [("cloud-provider", "external")]),
        (KUBELET, [("cloud-provider", "external")]),
        (API, [("feature-gates", "SidecarContainers=true")]),
        (API, [("feature-gates", "SidecarContainers=${ON}")]),
        (API, [("feature-gates", "SidecarContainers=false"), ("feature-gates", "SidecarContainers=1")]),
        (API, [("feature-gates", "SidecarContainers=false"), ("emulated-version", "1.32")]),
        (API, [("feature-gates", "SidecarContainers=false"), ("emulated_version", "kube=1.32")]),
        (API, [("feature-gates", "SidecarContainers=false"), ("emulated-version", "${VERSION}")]),
        (API, [("audit-log-path", "AppArmor=true,SecurityContextDeny")]),
    ],
)
def test_what_the_component_accepts_is_not_refused(component: str, flags: list[tuple[str, str]]) -> None:
    listed = [{"name": name, "value": value} for name, value in flags]
    assert levels(kubeadm("v1.34.1", with_kubeadm(component, listed)), RULE) == ""


def test_emulation_neither_brings_a_gate_back_nor_lifts_an_earlier_lock() -> None:
    flags = {"emulated-version": "1.33", "feature-gates": "PodDisruptionConditions=true,SidecarContainers=False"}
    assert refused(kubeadm("v1.34.1", with_kubeadm(API, flags))) == [
        f"{API}/PodDisruptionConditions",
        f"{API}/SidecarContainers",
    ]


def test_only_what_a_replacement_uses_counts() -> None:
    api = {"cloud-provider": "external"}
    assert refused(kubeadm("v1.35.1", {"initConfiguration": joining(PAUSE)["joinConfiguration"]})) == []
    assert refused(kubeadm("v1.35.1", {"clusterConfiguration": {"featureGates": {"AppArmor": True}}})) == []
    assert refused(kubeadm("v1.35.1", with_kubeadm(API, api) | joining(PAUSE), control_plane=False)) == [
        f"{KUBELET}/pod-infra-container-image"
    ]
    assert refused(successor(config=talos(patch(API, api)), control_plane=False)) == []
    assert refused(replace(kubeadm("v1.35.1", joining(PAUSE)), bootstrap_kind="RKE2Config")) == []


@pytest.mark.parametrize(
    "off", [{"machine": {"controlPlane": {"scheduler": {"disabled": True}}}}, document(SCHEDULER, enabled=False)]
)
def test_a_component_that_talos_does_not_run_is_ignored(off: dict[str, Any]) -> None:
    patches = (patch(each, {"feature-gates": "AppArmor=true"}) for each in (MANAGER, SCHEDULER))
    assert refused(successor(config=talos(*patches, off))) == [f"{MANAGER}/AppArmor"]


@pytest.mark.parametrize("later", [{"$patch": "delete"}, ["SidecarContainers=true"], [], ""])
def test_a_later_talos_patch_replaces_the_values_of_a_flag(later: Any) -> None:
    first = patch(API, {"feature-gates": ["ImageVolume=true", "AppArmor=true"]})
    assert refused(successor(config=talos(first))) == [f"{API}/AppArmor"]
    assert refused(successor(config=talos(first, patch(API, {"feature-gates": later})))) == []


@pytest.mark.parametrize("as_document", [False, True])
def test_the_kubelets_file_has_gates_too_and_its_flag_overrides_them(as_document: bool) -> None:
    file = {"featureGates": {"SidecarContainers": False, "AppArmor": True, "ImageVolume": True}}
    first = document(KUBELET, config=file) if as_document else {"machine": {"kubelet": {"extraConfig": file}}}
    assert refused(successor(config=talos(first))) == [f"{KUBELET}/AppArmor", f"{KUBELET}/SidecarContainers"]
    flag = patch(KUBELET, {"feature-gates": "SidecarContainers=true"})
    assert refused(successor(config=talos(first, flag))) == [f"{KUBELET}/AppArmor"]


@pytest.mark.parametrize(
    ("version", "tag", "level"),
    [("v1.35.1", "v1.34.3", ""), ("v1.34.3", "v1.35.1", "error"), ("v1.35.1", "custom", "warning")],
)
def test_a_pinned_talos_image_decides_the_version(version: str, tag: str, level: str) -> None:
    image = {"machine": {"kubelet": {"image": f"ghcr.io/siderolabs/kubelet:{tag}"}}}
    assert levels(successor(version, talos(image, patch(KUBELET, PAUSE))), RULE) == level


def test_a_template_that_may_be_patched_only_warns() -> None:
    machine = kubeadm("v1.35.1", joining(PAUSE))
    assert machine.bootstrap
    assert levels(replace(machine, bootstrap=replace(machine.bootstrap, is_certain=False)), RULE) == "warning"


def test_the_finding_names_the_server_and_the_patch_but_no_value() -> None:
    server = part("Server", talos({"debug": True}, patch(KUBELET, PAUSE)))
    (each,) = found(successor(config=talos(), candidate_servers=(server,)), RULE)
    assert each.config_object is server
    assert "machine.kubelet.extraArgs of strategicPatches[1]" in each.text
    assert "hunter" not in each.text


def test_a_version_newer_than_the_table_is_reported_and_keeps_what_is_known() -> None:
    newest, newer = (f"v1.{KUBERNETES.newest[1] + step}.0" for step in (0, 1))
    assert levels(kubeadm(newest, joining({"max-pods": "9"})), RULE) == ""
    assert levels(kubeadm(newer, joining({"max-pods": "9"})), RULE) == "not checked"
    assert levels(kubeadm(newer, joining(PAUSE)), RULE) == "error not checked"
    assert levels(kubeadm(newer, {}), RULE) == ""


@pytest.mark.thorough
def test_plan_refuses_the_upgrade_that_keeps_a_flag_and_accepts_the_one_that_drops_it(tmp_path: Path) -> None:
    config = with_kubeadm(API, arguments({"cloud-provider": "external"}))
    before = repository("v1.32.4", config)
    assert planned(tmp_path / "kept", before, repository("v1.33.1", config), "removed-flag") == ["error"]
    assert planned(tmp_path / "dropped", before, repository("v1.33.1", {}), "removed-flag") == []
    assert planned(tmp_path / "patch", before, repository("v1.32.5", config), "removed-flag") == []


@pytest.mark.thorough
def test_plan_reads_the_templates_of_a_cluster_class(tmp_path: Path) -> None:
    def objects(version: str) -> list[dict[str, Any]]:
        return repository(version, joining(arguments(PAUSE)), from_class=True)

    assert planned(tmp_path, objects("v1.34.3"), objects("v1.35.1"), "removed-flag") == ["error"] * 2


class Denying(Stored):
    def list(self, kind: Kind, *rest: Any) -> Any:
        if kind.name == "KubeadmConfigTemplate":
            raise Forbidden("list kubeadmconfigtemplates")
        return super().list(kind, *rest)


@pytest.mark.parametrize(
    ("cluster", "version", "statuses"),
    [
        (Stored, "v1.35.1", [Status.FAILED]),
        (Stored, f"v1.{KUBERNETES.newest[1] + 1}.0", [Status.FAILED, Status.SKIPPED]),
        (Denying, "v1.35.1", []),
    ],
)
def test_a_run_reads_the_kubeadm_template_of_workers(cluster: Any, version: str, statuses: list[Status]) -> None:
    objects = workers("DevMachineTemplate", {})
    named = {"apiGroup": BOOTSTRAP_GROUP, "kind": "KubeadmConfigTemplate", "name": "new"}
    deployment = next(each for each in objects if each["kind"] == "MachineDeployment")
    deployment["spec"]["template"]["spec"]["bootstrap"] = {"configRef": named}
    objects.append(stored("KubeadmConfigTemplate", "new", spec={"template": {"spec": joining(arguments(PAUSE))}}))
    context = ProbeContext(
        cluster(objects), parameters(enforce="true", preconditions="references"), snapshot(old("w-1"))
    )
    own = pool(Scope.WORKERS, version=version)
    assert (read_successor(context, own, Capabilities()).kubeadm_config is None) == (cluster is Denying)
    assert [each.status for each in check_templates(context, own)] == statuses


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize(
    ("labels", "count"),
    [
        ("rack=a,node-role.kubernetes.io/worker=", 1),
        ("example.k8s.io/a=b", 1),
        ("topology.kubernetes.io/zone=a,a.node.kubernetes.io/b=c,node.cluster.x-k8s.io/a=b,a=kubernetes.io/b", 0),
    ],
)
def test_kubelet_does_not_start_with_a_reserved_node_label(form: str, labels: str, count: int) -> None:
    assert refused(FORMS[form]("v1.34.1", KUBELET, {"node-labels": labels})) == ["kubelet/node-labels"] * count

"""Tests that `verify` and `plan --git` apply the Talos config patches of a pool, its Sidero ServerClass and its Servers
in the real order.
"""

from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.verify.trees import CLUSTER, SETTINGS, application, committed, ruled, written
from workflows.gitops.range_analysis import analyze_git_range
from workflows.gitops.rules.successors import check_successors as patches

OPERATIONS = [{"op": "add", "path": "/machine/install/disk", "value": "/dev/vda"}]
JSON6902 = {"configPatches": OPERATIONS}
ONE_DOCUMENT = {"strategicPatches": ["{apiVersion: v1alpha1, kind: HostnameConfig, $patch: delete}"]}
WATCHDOG = {"strategicPatches": ["{apiVersion: v1alpha1, kind: WatchdogTimerConfig}"]}
HOSTNAME = {"strategicPatches": ["machine: {network: {hostname: a}}"]}
Spec = dict[str, Any]


def sidero(kind: str, name: str, spec: Spec, labels: Spec | None = None) -> Spec:
    metadata = {"name": name, "labels": labels or {}}
    return {"apiVersion": "metal.sidero.dev/v1alpha2", "kind": kind, "metadata": metadata, "spec": spec}


def pool(name: str, config: Spec, server_class: Spec) -> list[Spec]:
    """Return the objects of a control plane with its own ServerClass."""
    template = {"apiVersion": "infrastructure.cluster.x-k8s.io/v1alpha3", "kind": "MetalMachineTemplate"}
    return [
        {
            "apiVersion": "controlplane.cluster.x-k8s.io/v1alpha3",
            "kind": "TalosControlPlane",
            "metadata": {"name": name},
            "spec": {
                "infrastructureTemplate": template | {"name": name},
                "controlPlaneConfig": {"controlplane": config},
            },
        },
        template | {"metadata": {"name": name}, "spec": {"template": {"spec": {"serverClassRef": {"name": name}}}}},
        sidero("ServerClass", name, {"selector": {"matchLabels": {"pool": name}}} | server_class),
    ]


def found(folder: Path, objects: list[Spec]) -> set[tuple[str, str]]:
    findings = ruled(folder, {"x.yaml": yaml.safe_dump_all(objects)}, patches)
    return {(each.subject.split()[0], str(each.severity)) for each in findings}


@pytest.mark.parametrize(
    ("talos", "specs", "culprit"),
    [
        ("v1.11", (JSON6902, JSON6902, JSON6902), None),
        ("v1.12", (JSON6902, {}, {}), "TalosControlPlane"),
        (None, (JSON6902, {}, {}), "TalosControlPlane"),
        ("v1.12", ({"strategicPatches": [yaml.safe_dump(OPERATIONS)]}, {}, {}), "TalosControlPlane"),
        ("v1.12", (JSON6902 | ONE_DOCUMENT, {}, {}), "TalosControlPlane"),
        ("v1.12", ({"configPatches": []}, {}, {}), None),
        ("v1.12", (JSON6902 | {"generateType": "none", "data": "machine: {type: controlplane}"}, {}, {}), None),
        ("v1.12", ({}, JSON6902, {}), "ServerClass"),
        ("v1.12", ({}, {}, JSON6902), "Server"),
        ("v1.12", (ONE_DOCUMENT, JSON6902, JSON6902), None),
        ("v1.12", ({}, ONE_DOCUMENT, JSON6902), None),
        ("v1.11", (WATCHDOG, JSON6902, {}), "ServerClass"),
        ("v1.11", (JSON6902, WATCHDOG, JSON6902), "Server"),
        ("v1.12", (HOSTNAME, {}, {}), "TalosControlPlane"),
        ("v1.12", (HOSTNAME, ONE_DOCUMENT, {}), None),
        ("v1.12", ({}, {}, HOSTNAME), "Server"),
        ("v1.11", ({}, {"strategicPatches": ["machine: {instal: {}}"]}, {}), "ServerClass"),
    ],
)
def test_rejected_talos_patch_is_reported_on_the_object_that_contains_it(
    talos: str | None, specs: tuple[Spec, Spec, Spec], culprit: str | None, tmp_path: Path
) -> None:
    config, server_class, server = specs
    objects = [*pool("a", {"talosVersion": talos} | config, server_class), sidero("Server", "s", server)]
    assert found(tmp_path, objects) == ({(culprit, "error")} if culprit else set())


@pytest.mark.parametrize(("labels", "level"), [({"pool": "new"}, "error"), ({"pool": "old"}, None), ({}, "warning")])
def test_patches_of_a_sidero_server_are_validated_only_for_pools_that_could_use_that_server(
    labels: Spec, level: str | None, tmp_path: Path
) -> None:
    pools = [*pool("old", {"talosVersion": "v1.11"}, JSON6902), *pool("new", {"talosVersion": "v1.12"}, {})]
    assert found(tmp_path, [*pools, sidero("Server", "s", JSON6902, labels)]) == (
        {("Server", level)} if level else set()
    )


@pytest.mark.thorough
@pytest.mark.parametrize("kind", ["ServerClass", "Server"])
def test_plan_rejects_a_talos_upgrade_that_is_incompatible_with_the_config_patches_of_a_sidero_server(
    kind: str, tmp_path: Path
) -> None:
    old = CLUSTER.replace("v1.36.1", "v1.34.1").replace("talosVersion: v1.13", "talosVersion: v1.11")
    files = {
        "lab/all.yaml": old,
        "metal/all.yaml": yaml.safe_dump(sidero(kind, "any", JSON6902)),
        "apps.yaml": application() + application("metal", "path: metal"),
    }
    committed(written(tmp_path, files | SETTINGS))

    def errors(text: str) -> list[str]:
        objections = analyze_git_range(str(written(tmp_path, {"lab/all.yaml": text})), "HEAD").notices
        return [each.cause for each in objections if each.rule == "talos-patch" and each.level == "error"]

    assert errors(old.replace("v1.34.1", "v1.34.2")) == []
    (error,) = errors(old.replace("talosVersion: v1.11", "talosVersion: v1.12"))
    assert f"{kind} any" in error


@pytest.mark.parametrize(("tag", "fails"), [("v0.6.10", True), ("v0.6.11", False), ("latest", False)])
def test_bootstrap_provider_in_the_repository_must_know_each_document(tag: str, fails: bool, tmp_path: Path) -> None:
    containers = [{"image": f"ghcr.io/siderolabs/cluster-api-talos-controller:{tag}"}]
    provider = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "cabpt"}}
    provider |= {"spec": {"template": {"spec": {"containers": containers}}}}
    config = {"talosVersion": "v1.11", "strategicPatches": ["{apiVersion: v1alpha1, kind: LinkConfig, name: eth0}"]}
    assert found(tmp_path, [*pool("a", config, {}), provider]) == ({("TalosControlPlane", "error")} if fails else set())


@pytest.mark.parametrize(("version", "fails"), [("v0.6.10", True), ("v0.6.11", False)])
def test_bootstrap_provider_may_be_pinned_for_the_operator(version: str, fails: bool, tmp_path: Path) -> None:
    provider = {"apiVersion": "operator.cluster.x-k8s.io/v1alpha2", "kind": "BootstrapProvider"}
    pinned = provider | {"metadata": {"name": "talos"}, "spec": {"version": version}}
    config = {"talosVersion": "v1.11", "strategicPatches": ["{apiVersion: v1alpha1, kind: LinkConfig, name: eth0}"]}
    assert found(tmp_path, [*pool("a", config, {}), pinned]) == ({("TalosControlPlane", "error")} if fails else set())


def test_hostname_source_without_a_talos_version_is_an_error(tmp_path: Path) -> None:
    assert found(tmp_path, pool("a", {"hostname": {"source": "MachineName"}}, {})) == {("TalosControlPlane", "error")}

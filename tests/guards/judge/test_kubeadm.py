"""Tests of the warnings for kubeadm pools."""

from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest

from guards.kube.access import Kind
from guards.kube.ports import Object
from guards.parameters import Scope
from guards.probes.context import ProbeContext
from guards.probes.successors import check_templates
from tests.guards.judge.kubeadm_pools import kubeadm, manifest, planned, repository
from tests.guards.judge.pools import found, levels
from tests.support.core.builders import old, parameters, pool, snapshot
from tests.support.probes.workers import Stored

COMMANDS, PROVIDER = "commands_of_another_version", "provider_too_old"
IMAGE = "registry.k8s.io/cluster-api/kubeadm-control-plane-controller"
PINNED = manifest("operator.cluster.x-k8s.io", "ControlPlaneProvider", {"version": "v1.12.3"}, "kubeadm")


def deployment(image: str) -> Object:
    return manifest("apps", "Deployment", {"template": {"spec": {"containers": [{"image": image}]}}})


@pytest.mark.parametrize(
    "command",
    [
        "export KUBERNETES_VERSION={full}",
        'K8S_VERSION="v{full}"',
        "apt-get install -y kubelet={full}-1.1",
        "dnf install -y kubeadm-{full}",
        "echo deb https://pkgs.k8s.io/core:/stable:/v{minor}/deb/ /",
        "curl -LO https://dl.k8s.io/release/v{full}/bin/linux/amd64/kubelet",
    ],
)
def test_a_command_that_keeps_the_old_version_warns(command: str) -> None:
    config = {"preKubeadmCommands": ["swapoff -a", command.format(full="1.33.4", minor="1.33")]}
    (each,) = found(kubeadm("v1.34.1", config), COMMANDS)
    assert (each.level, each.text.split()[0]) == ("warning", "preKubeadmCommands[1]")
    assert levels(kubeadm("v1.33.4", config), COMMANDS) == ""
    assert levels(kubeadm("v1.33.5", config), COMMANDS) == ("" if "{minor}" in command else "warning")


def test_a_script_in_a_file_warns_once() -> None:
    config = {"files": [{"path": "/a"}, {"content": "apt-get install kubelet=1.33.4-* kubeadm=1.33.4-*"}]}
    assert levels(kubeadm("v1.34.1", config), COMMANDS) == "warning"


@pytest.mark.parametrize(
    "command",
    ["CONTAINERD_VERSION=1.7.22", "CRICTL_VERSION=v1.33.0", "true # was kubelet=1.33.4", "KUBERNETES_VERSION=${V}"],
)
def test_other_versions_in_commands_are_ignored(command: str) -> None:
    assert levels(kubeadm("v1.34.1", {"preKubeadmCommands": [command]}), COMMANDS) == ""


@pytest.mark.parametrize(
    ("was", "version", "provider", "needed"),
    [
        ("v1.35.4", "v1.35.5", "v1.12.7", "v1.12.8"),
        ("v1.33.11", "v1.33.12", "v1.11.10", "v1.11.11"),
        ("v1.34.7", "v1.34.8", "v1.10.9", "v1.11.11"),
        ("v1.35.4", "v1.36.1", "v1.13.1", "v1.13.2"),
        ("v1.36.0", "v1.37.0", "v1.13.1", "v1.13.2"),
        ("v1.35.4", "v1.35.5", "v1.12.8", ""),
        ("v1.35.4", "v1.35.5", "v1.14.0", ""),
        ("v1.35.4", "v1.35.5", "", ""),
        ("v1.35.3", "v1.35.4", "v1.12.3", ""),
        ("v1.35.5", "v1.35.6", "v1.12.3", ""),
        ("v1.32.1", "v1.32.20", "v1.12.3", ""),
    ],
)
def test_the_first_version_that_needs_the_binding_names_the_provider_that_creates_it(
    was: str, version: str, provider: str, needed: str
) -> None:
    machine = kubeadm(version, {}, before_change=kubeadm(was, {}), kubeadm_provider_version=provider)
    assert [f"to {needed} or later" in each.text for each in found(machine, PROVIDER)] == [True] * bool(needed)
    assert found(replace(machine, bootstrap_kind="TalosConfig"), PROVIDER) == []


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("others", "expected"),
    [
        ([PINNED], ["warning"]),
        ([deployment(f"{IMAGE}:v1.12.3@sha256:00")], ["warning"]),
        ([deployment("registry.k8s.io/cluster-api/cluster-api-controller:v1.12.3")], []),
        ([PINNED, deployment(f"{IMAGE}:v1.12.8")], []),
    ],
    ids=["operator", "Deployment", "another program", "two releases"],
)
def test_plan_finds_the_provider_in_the_repository(tmp_path: Path, others: list[Object], expected: list[str]) -> None:
    before, after = ([*repository(version, {}), *others] for version in ("v1.35.4", "v1.35.5"))
    assert planned(tmp_path, before, after, "provider-version") == expected


@dataclass
class Live(Stored):
    may_list: bool = True

    def allowed(self, *_: str) -> bool:
        return self.may_list

    def get(self, kind: Kind, *_: str) -> Any:
        return next(each for each in self.objects if each["kind"] == kind.name)


@pytest.mark.parametrize("may_list", [True, False])
def test_the_installed_provider_is_read_only_with_the_right_to_list_it(may_list: bool) -> None:
    own = replace(pool(Scope.CONTROL_PLANE, version="v1.35.5"), kind="KubeadmControlPlane", provider="kubeadm")
    objects = [*repository("v1.35.5", {}), deployment(f"{IMAGE}:v1.12.3")]
    objects[1]["metadata"] |= {"uid": own.uid, "generation": own.generation}
    state = replace(snapshot(replace(old("cp-1"), version="v1.35.4")), pools=(own,))
    context = ProbeContext(Live(objects, may_list), parameters(enforce="true", preconditions="references"), state)  # type: ignore[arg-type]
    assert ["v1.12.8" in each.message for each in check_templates(context, own) if each.is_warning] == [True] * may_list

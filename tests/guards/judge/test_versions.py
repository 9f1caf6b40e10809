"""The rules for versions that must agree."""

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from guards.judge.successor import Capabilities
from guards.shared.versions import Version
from tests.guards.judge.pools import found, installer, levels, part, successor, talos

FACTORY = "factory.talos.dev/metal-installer/" + "a" * 64
UNATTENDED = {"apiVersion": "v1alpha1", "kind": "UnattendedInstallConfig", "installer": {"image": f"{FACTORY}:v1.14.0"}}


@pytest.mark.parametrize(
    ("version", "level"), [("v1.13", ""), ("1.13.2", ""), ("", ""), (1.13, "error"), ("new", "error")]
)
def test_talos_version_must_be_a_version(version: object, level: str) -> None:
    assert levels(successor(config=talos(contract=version)), "talos_version_format") == level


@pytest.mark.parametrize(
    ("version", "on_talos", "on_a_kubeadm_worker"),
    [
        ("v1.36.1", "", ""),
        ("v1.36.0-rc.1", "", ""),
        ("v1.36.1+rke2r1", "", ""),
        ("", "", ""),
        ("${VERSION}", "", ""),
        ("v1.36", "error", "warning"),
        ("v1.36,1", "error", "error"),
        ("1.36.1", "", ""),
        ("v1.36.01", "error", "error"),
        ("v1.36.1.2", "error", "error"),
        ("v1.36.x", "error", "error"),
    ],
)
def test_kubernetes_version_needs_three_numbers(version: str, on_talos: str, on_a_kubeadm_worker: str) -> None:
    assert levels(successor(version, talos(), control_plane=False), "version_format") == on_talos
    assert levels(successor(version), "version_format") == on_talos
    assert levels(successor(version, control_plane=False), "version_format") == on_a_kubeadm_worker


@pytest.mark.parametrize(
    ("version", "config", "too_old", "too_new"),
    [
        ("v1.35.9", talos(installer("v1.12.6")), "", ""),
        ("v1.36.1", talos(installer("v1.12.6")), "", "error"),
        ("v1.36.1", talos(installer(f"v1.12.6@sha256:{'0' * 64}", FACTORY)), "", "error"),
        ("v1.36.1", talos(installer("v1.12.6"), contract=""), "", "error"),
        ("v1.36.1", talos(installer("v1.12.6"), installer("v1.13.0")), "", ""),
        ("v1.36.1", talos(installer("v1.12.6", "registry.example/our-os")), "", "warning"),
        ("v1.36.1", talos(installer("latest")), "", "warning"),
        ("v1.36.1", talos(), "", "warning"),
        ("v1.36.1", talos(imageFactory={"extensions": ["siderolabs/nvme-cli"]}), "", "error"),
        ("v1.38.0", talos(UNATTENDED, contract="v1.14"), "", "error"),
        ("v1.38.0", talos(installer("v1.99.0")), "", ""),
        ("v1.30.0", talos(installer("v1.12.6")), "", ""),
        ("v1.30.0", talos(installer("v1.13.0")), "error", ""),
        ("v1.29.0", talos(), "error", ""),
        ("v1.35.1", talos(installer("v1.12.6"), {"machine": {"kubelet": {"image": "k:v1.36.0"}}}), "", "error"),
    ],
)
def test_talos_must_support_the_kubernetes_version(version: str, config: Any, too_old: str, too_new: str) -> None:
    machine = successor(version, config)
    assert (levels(machine, "kubernetes_too_old"), levels(machine, "kubernetes_too_new")) == (too_old, too_new)


@pytest.mark.parametrize(
    ("version", "config", "refusals", "subjects"),
    [
        ("v1.38.0", talos(installer("v1.15.0", FACTORY)), "", []),
        ("v1.39.0", talos(installer("v1.15.0", FACTORY)), "error", []),
        ("v1.32.0", talos(installer("v1.15.0", FACTORY)), "error", []),
        ("v1.45.0", talos(installer("v1.16.0", FACTORY)), "", ["Talos v1.16 supports"]),
        ("v1.45.0", talos(installer("v2.0.0", FACTORY)), "", ["Talos v2.0 supports"]),
        ("v1.35.0", talos(installer("v2.0.0", "registry.example/our-os")), "", []),
        ("v1.35.0", talos(installer("v1.1.2"), contract="v1.1"), "", ["Talos v1.1 supports"]),
        ("v1.35.0", talos(contract="v1.15"), "", []),
        ("v1.45.0", talos(contract="v1.16"), "", ["Talos v1.16 supports", "configuration for Talos v1.16"]),
    ],
)
def test_talos_that_a_table_lacks_is_not_checked(version: str, config: Any, refusals: str, subjects: list[str]) -> None:
    machine = successor(version, config)
    assert levels(machine, "kubernetes_too_old") + levels(machine, "kubernetes_too_new") == refusals
    for finding, subject in zip(found(machine, "unknown_talos"), subjects, strict=True):
        assert (finding.level, subject in finding.text) == ("not checked", True)


@pytest.mark.parametrize(("version", "level"), [("v1.15.0", "not checked"), ("v1.16.0", "")])
def test_talosctl_checks_a_newer_configuration_only_if_it_is_as_new(version: str, level: str) -> None:
    talosctl: Any = SimpleNamespace(version=version)
    machine = successor(
        config=talos(installer("v1.15.0", FACTORY), contract="v1.16"),
        capabilities=Capabilities(get_talosctl=lambda: talosctl),
    )
    assert levels(machine, "unknown_talos") == level


def test_the_installer_of_a_server_class_replaces_that_of_the_pool() -> None:
    later = part("ServerClass", talos(installer("v1.12.6")))
    assert (
        levels(successor("v1.36.1", talos(installer("v1.13.0")), server_class=later), "kubernetes_too_new") == "error"
    )


@pytest.mark.parametrize(
    ("name", "level"), [("os.raw", "warning"), ("talos-v1.12.6.raw", "warning"), ("v1.13.0/metal.raw", "")]
)
def test_the_installer_is_only_a_hint_where_the_provider_writes_a_disk_image(name: str, level: str) -> None:
    template = "Metal3MachineTemplate", {"image": {"url": f"http://10.1.11.4/{name}"}}
    assert levels(successor("v1.36.1", talos(installer("v1.12.6")), template), "kubernetes_too_new") == level


@pytest.mark.parametrize(
    ("contract", "tag", "level"),
    [
        ("v1.12", "v1.12.0", ""),
        ("v1.9", "v1.13.0", ""),
        ("v1.12", "v1.11.5", "error"),
        ("v1.13", "v1.12.6", "warning"),
        ("v1.14", "v1.13.9", "error"),
        ("v1.15", "v1.14.9", "error"),
    ],
)
def test_talos_must_be_able_to_read_the_generated_configuration(contract: str, tag: str, level: str) -> None:
    machine = successor(config=talos(installer(tag), contract=contract))
    assert levels(machine, "talos_older_than_its_configuration") == level


@pytest.mark.parametrize(
    ("spec", "level"),
    [
        ({"image": {"url": "http://images.invalid/node-kube-v1.34.2.raw", "checksum": "http://i/v1.34.2"}}, "warning"),
        ({"image": {"url": "http://images.invalid/UBUNTU_24.04_K8S_v1.35.1.qcow2"}}, ""),
        ({"image": {"url": "http://images.invalid/node-1.35.0.raw"}}, "warning"),
        ({"image": {"url": "http://images.invalid/node-v1.35.raw"}}, ""),
        ({"image": {"url": "http://10.1.34.2/ubuntu-22.04.1.raw?key=1.34.2"}}, ""),
        ({"image": {"url": "http://images.invalid/containerd-1.7.2.raw"}}, ""),
        ({"installImage": {"image": {"name": "node-v1-34-2"}}}, "warning"),
        ({"template": "ubuntu-2404-kube-v1.34.2"}, "warning"),
        ({"customImage": "kindest/node:v1.34.2"}, "warning"),
        ({"hostSelector": {"matchLabels": {"firmware": "1.34.2"}}}, ""),
    ],
)
def test_an_image_named_after_another_kubernetes_version_is_a_warning(spec: Any, level: str) -> None:
    assert levels(successor("v1.35.1", None, ("AnyMachineTemplate", spec)), "image_of_another_version") == level


@pytest.mark.parametrize(("tag", "level"), [("v1.35.1", ""), ("v1.35.1-fat", ""), ("v1.35.0", "warning"), ("own", "")])
def test_a_kubelet_that_the_version_does_not_reach_is_a_warning(tag: str, level: str) -> None:
    config = talos({"machine": {"kubelet": {"image": f"registry.example/kubelet:{tag}"}}})
    assert levels(successor("v1.35.1", config), "pinned_component") == level


@pytest.mark.parametrize(
    ("before", "skip", "down"),
    [("v1.34.0", "", ""), ("v1.33.0", "error", ""), ("v1.36.0", "", "warning"), ("v1.37.0", "", "error")],
)
def test_a_control_plane_goes_up_by_one_minor_version(before: str, skip: str, down: str) -> None:
    machine = successor("v1.35.1", before_change=successor(before))
    assert (levels(machine, "minor_skip"), levels(machine, "downgrade")) == (skip, down)
    assert levels(successor("v1.35.1"), "minor_skip") == "not checked"


def test_kubeadm_workers_may_stay_behind_until_they_are_replaced() -> None:
    for rolls, expected in ((False, 0), (True, 1)):
        workers = successor("v1.34.0", control_plane=False, is_rolling=rolls)
        workers = replace(workers, control_plane=successor("v1.35.1"))
        assert len(found(workers, "worker_skew")) == expected


@pytest.mark.parametrize(
    ("rule", "machine"),
    [
        ("kubernetes_too_old", successor("v1.30.1", talos(installer("v1.12.6"), contract="v1.13"))),
        ("kubernetes_too_new", successor(config=talos(installer("v1.9.5")), template=("AnyMachineTemplate", {}))),
        ("kubernetes_too_new", successor(config=talos(installer("v1.2.0", "example.org/my-installer")))),
        (
            "installer_beside_the_factory",
            successor(config=talos(installer("v1.9.5"), imageFactory={"bootloader": "grub"})),
        ),
    ],
)
def test_a_machine_that_may_be_healthy_gets_only_a_warning(rule: str, machine: Any) -> None:
    assert levels(machine, rule) == "warning"


@pytest.mark.parametrize(
    ("contract", "provider", "level"), [("v1.12", Version(1, 11), ""), ("", Version(1, 13), "error"), ("", None, "")]
)
def test_the_provider_limits_and_defaults_what_the_installer_must_read(
    contract: str, provider: Any, level: str
) -> None:
    machine = successor(config=talos(installer("v1.11.5"), contract=contract), provider_talos_version=provider)
    assert levels(machine, "talos_older_than_its_configuration") == level

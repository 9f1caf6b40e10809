"""The rules for versions and images see the patches and the Environment of each Sidero Server."""

from typing import Any

import pytest

from guards.core.outcomes import Status
from guards.judge.successor import NO_LOCATION, ConfigObject
from guards.shared.located import to_node
from tests.guards.judge.pools import found, installer, levels, part, successor, talos
from tests.support.probes.images import SECRET, environment, evaluated
from tests.support.probes.workers import stored, workers

RELEASE = "https://github.com/siderolabs/talos/releases/download/{}/initramfs-amd64.xz"
OLDER = "talos_older_than_its_configuration"


def server(spec: Any, name: str = "a", *, certain: bool = True) -> ConfigObject:
    return ConfigObject("Server", name, to_node(spec, NO_LOCATION), certain)


def booting(url: str, *servers: ConfigObject, config: Any = None, version: str = "v1.34.1") -> Any:
    urls = {"default": url, "new": RELEASE.format("v1.13.9")}
    environments = {name: part("Environment", {"initrd": {"url": each}}) for name, each in urls.items()}
    more = {"server_class": part("ServerClass", {}), "candidate_servers": servers or None, "environments": environments}
    return successor(version, config or talos(installer("v1.12.6")), **more)


def test_the_installer_of_one_server_must_support_the_kubernetes_version() -> None:
    servers = server({}), server(talos(installer("v1.11.5")), "b")
    (finding,) = found(
        successor("v1.35.1", talos(installer("v1.12.6")), candidate_servers=servers), "kubernetes_too_new"
    )
    assert (finding.level, finding.text.partition(",")[0]) == ("error", "on Server b")


@pytest.mark.parametrize(("others", "level"), [((), ""), ((server({}, "b"),), "error")])
def test_an_installer_that_every_server_replaces_does_not_count(others: tuple[ConfigObject, ...], level: str) -> None:
    servers = server(talos(installer("v1.12.6"))), *others
    assert (
        levels(successor("v1.35.1", talos(installer("v1.11.5")), candidate_servers=servers), "kubernetes_too_new")
        == level
    )


@pytest.mark.parametrize(
    ("url", "servers", "level"),
    [
        (RELEASE.format("v1.12.0"), [server({})], ""),
        (RELEASE.format("v1.11.5"), [server({})], "error"),
        (f"https://factory.talos.dev/image/{'a' * 64}/v1.11.5/initramfs-amd64.xz", [server({})], "error"),
        (RELEASE.format("v1.11.5"), [server({"environmentRef": {"name": "new"}})], ""),
        (RELEASE.format("v1.11.5"), [server({}, certain=False)], "warning"),
        (RELEASE.format("v1.11.5"), [], "warning"),
        ("http://boot.invalid/talos-v1.11.5/initramfs.xz", [server({})], "warning"),
        ("http://10.1.11.5/initramfs.xz", [server({})], ""),
    ],
)
def test_the_talos_of_the_environment_must_read_the_configuration(
    url: str, servers: list[ConfigObject], level: str
) -> None:
    assert levels(booting(url, *servers), OLDER) == level


@pytest.mark.parametrize(("config", "level"), [(talos(), "error"), (talos(installer("v1.13.9")), "")])
def test_without_an_installer_the_environment_installs_its_own_talos(config: Any, level: str) -> None:
    machine = booting(RELEASE.format("v1.12.6"), server({}), config=config, version="v1.36.1")
    assert levels(machine, "kubernetes_too_new") == level


@pytest.mark.parametrize(
    ("spec", "enabled", "failed"),
    [
        ({}, "images,hosts", []),
        ({"environmentRef": {"name": "own"}}, "images,hosts", ["own"]),
        (talos(installer("not a tag")), "images,hosts", ["-reference-not-shown-"]),
        ({"environmentRef": {"name": "own"}}, "images", []),
    ],
)
def test_a_run_checks_the_images_of_a_server_only_with_the_rights_of_hosts(
    spec: Any, enabled: str, failed: list
) -> None:
    objects = workers("MetalMachineTemplate", {"serverRef": {"name": "a"}}, {})
    objects += [stored("Server", "a", spec={"bmc": {"pass": SECRET}, **spec}), environment("default")]
    outcomes = evaluated([*objects, environment("own", status="False")], version="", preconditions=enabled)
    assert [each.object_name for each in outcomes if each.status is not Status.SKIPPED] == failed

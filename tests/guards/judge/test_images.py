"""Which images a new machine needs, and what a run makes of their lookups. All servers are on loopback."""

from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest

from guards.core.gate.preconditions.images import Image
from guards.core.outcomes import Status
from guards.judge.rules import judge
from guards.judge.successor import Capabilities, Successor
from guards.probes import images
from guards.probes.successors import IMAGE_RULES
from tests.guards.judge.pools import installer, levels, part, successor, talos
from tests.support.api.faulty import Faulty, reply
from tests.support.probes import images as live
from tests.support.probes.workers import workers

KUBELET, PLANE = "ghcr.io/siderolabs/kubelet:v1.35.1", ("apiserver", "controller-manager", "scheduler", "proxy")
SCHEMATIC = f"metal-installer/{'a' * 64}:v1.13.0"
TINKERBELL = "TinkerbellMachineTemplate"
LOOKUP = {"imageLookupBaseRegistry": "r.example/os", "imageLookupOSDistro": "Ubuntu", "imageLookupOSVersion": "24.04"}


@pytest.fixture
def server() -> Iterator[Faulty]:
    with closing(Faulty()) as found:
        yield found


def asked(*arguments: Any, **more: Any) -> list[str]:
    seen: list[Image] = []
    machine: Successor = successor(*arguments, **more, capabilities=Capabilities(look_up_image=seen.append))
    list(judge(machine, IMAGE_RULES))
    return [each.display_name for each in seen]


@pytest.mark.parametrize(
    ("kind", "spec", "expected"),
    [
        ("HetznerBareMetalMachineTemplate", {"installImage": {"image": {"url": "http://h/a.tgz"}}}, ["http://h/a.tgz"]),
        (
            "HetznerBareMetalMachineTemplate",
            {"installImage": {"image": {"url": "oci://r.example/a:1"}}},
            ["r.example/a:1"],
        ),
        ("HetznerBareMetalMachineTemplate", {"installImage": {"image": {"path": "/root/a.tgz"}}}, []),
        ("HCloudMachineTemplate", {"imageURL": "oci://r.example/a:1", "consoleURL": "http://h/"}, ["r.example/a:1"]),
        (TINKERBELL, {"templateOverride": "environment:\n  IMG_URL: 'http://h/a.gz'\n"}, ["http://h/a.gz"]),
        (TINKERBELL, {"templateInline": "environment:\n  IMG_URL: http://{{ .host }}/a.gz\n"}, []),
        (TINKERBELL, LOOKUP, ["r.example/os/ubuntu-2404:v1.35.1.gz"]),
        (TINKERBELL, {"imageLookupFormat": "http://h/{{.KubernetesVersion}}.gz"}, ["http://h/v1.35.1.gz"]),
        (TINKERBELL, {"imageLookupBaseRegistry": "http://h"}, []),
    ],
)
def test_an_os_image_is_looked_up_wherever_the_template_names_it(kind: str, spec: Any, expected: list[str]) -> None:
    assert asked("v1.35.1", None, (kind, spec)) == expected


def test_talos_needs_its_installer_and_the_images_of_the_kubernetes_version() -> None:
    components = [f"registry.k8s.io/kube-{each}:v1.35.1" for each in PLANE]
    assert asked("v1.35.1", talos(installer("v1", "r.example/i"))) == ["r.example/i:v1", KUBELET, *components]
    assert asked("v1.35.1", talos({"cluster": {"proxy": {"disabled": True}}})) == [KUBELET, *components[:3]]
    assert asked("v1.35.1", talos(), control_plane=False) == [KUBELET]


@pytest.mark.parametrize(
    "patch",
    [
        {"machine": {"kubelet": {"image": "r.example/own:1"}}},
        {"apiVersion": "v1alpha1", "kind": "KubeletConfig", "image": "r.example/own:1"},
        {"apiVersion": "v1alpha1", "kind": "UnattendedInstallConfig", "installer": {"image": "r.example/own:1"}},
        {"cluster": {"apiServer": {"image": "r.example/own:1"}}},
        {"cluster": {"etcd": {"image": "r.example/own:1"}}},
    ],
)
def test_an_image_that_a_talos_patch_names_is_looked_up(patch: Any) -> None:
    assert "r.example/own:1" in asked("v1.35.1", talos(patch))


def test_kubeadm_images_are_looked_up_only_in_a_registry_that_is_named() -> None:
    config = part("KubeadmControlPlane", {"clusterConfiguration": {"imageRepository": "r.example/k"}})
    assert (asked("v1.35.1"), asked("v1.35.1", bootstrap=config)) == ([], ["r.example/k/kube-apiserver:v1.35.1"])


def test_without_the_network_only_an_invalid_reference_is_an_error() -> None:
    assert levels(successor(config=talos(installer("v1.12.6"))), "installer_image") == "not checked"
    assert levels(successor(config=talos(installer(" v1.12.6"))), "installer_image") == "error"


@pytest.mark.parametrize(("code", "expected"), [(200, []), (404, [Status.FAILED]), (503, [Status.SKIPPED])])
def test_a_kubelet_that_is_not_published_fails_but_an_unreachable_default_registry_holds_nothing(
    server: Faulty, code: int, expected: list[Status]
) -> None:
    server.script = [reply(200), reply(code)]
    assert [each.status for each in live.evaluated(live.talos(server.url))] == expected
    assert server.seen[1].path == "/v2/siderolabs/kubelet/manifests/v1.35.1?ns=ghcr.io"


@pytest.mark.thorough
def test_a_default_registry_that_hangs_leaves_the_named_images_their_time(
    server: Faulty, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(images, "LOOKUP_SECONDS", 2.0)
    server.script = [server.hold, reply(404)]
    lookups = images.ImageLookups(live.ProbeContext(live.Stored([]), live.parameters(), live.snapshot()))
    problems = [
        lookups.find_problem(Image("a", (server.url,), is_access_optional=implied)) for implied in (True, False)
    ]
    assert [each and each.status for each in problems] == [Status.SKIPPED, Status.FAILED]


@pytest.mark.parametrize(
    ("image", "code", "status", "advice"),
    [
        (SCHEMATIC, 400, Status.FAILED, "extensions"),
        (SCHEMATIC, 504, Status.UNKNOWN, "first request"),
        ("talos/installer:v1", 400, Status.UNKNOWN, "reachable"),
    ],
)
def test_the_image_factory_gets_its_own_advice(
    server: Faulty, image: str, code: int, status: Status, advice: str
) -> None:
    server.script = [reply(code)]
    (only,) = live.evaluated(live.talos(server.url, image=image), version="")
    assert only.status == status
    assert advice in only.message


@pytest.mark.parametrize(
    ("content", "expected"),
    [
        ("0a1b\n", []),
        ("0a1b  old.raw\n2c3d *new.raw\n", []),
        ("SHA256 (new.raw) = 0a1b", []),
        ("0a1b  old.raw\n", [Status.FAILED]),
    ],
)
def test_a_checksum_file_that_lists_files_must_list_the_image(
    server: Faulty, content: str, expected: list[Status]
) -> None:
    listing = f"HTTP/1.1 200 OK\r\nContent-Length: {len(content)}\r\n\r\n{content}".encode()
    server.script = [reply(200), reply(200), listing]
    assert live.statuses(live.metal3(f"{server.url}/new.raw", f"{server.url}/SHA256SUMS")) == expected


def test_a_withdrawn_hetzner_image_fails(server: Faulty) -> None:
    server.script = [reply(404)]
    objects = workers("HetznerBareMetalMachineTemplate", {"installImage": {"image": {"url": f"{server.url}/a.tgz"}}})
    assert live.statuses(objects) == [Status.FAILED]


def test_an_invalid_reference_is_to_be_corrected_and_not_published() -> None:
    machine = successor(config=talos({"machine": {"kubelet": {"image": "ghcr.io/Acme/kubelet:v1.35.1"}}}))
    (text,) = (each.text for _, each in judge(machine, IMAGE_RULES) if "not a valid" in each.text)
    assert text.endswith("; correct it in git")

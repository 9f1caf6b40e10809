"""Determining the Talos installer image, and the registry URLs to look it up at, from Talos config patches."""

from typing import Any

import pytest
import yaml

from guards.core.gate.preconditions.images import Image, ImageProblem, image_from_reference
from guards.core.outcomes import Status
from guards.judge.successor import NO_LOCATION, ConfigObject, Successor
from guards.judge.talos_images import require_images
from guards.shared.located import to_node
from guards.shared.preconditions import is_waived, validate_waiver

IMAGE = {"machine": {"install": {"image": "r.example/talos:v1"}}}
PATH = "/talos/manifests/v1"
ORIGIN, MIRRORED = f"https://r.example/v2{PATH}", f"http://m.example/v2{PATH}?ns=r.example"
DIGEST = "sha256:" + "a" * 64


def installer(config: dict[str, Any], server_class: dict[str, Any] | None = None) -> Image | None:
    own, later = (ConfigObject("Kind", "name", to_node(each or {}, NO_LOCATION)) for each in (config, server_class))
    found = require_images(Successor(own, False, to_node("", NO_LOCATION), "TalosConfig", own, server_class=later))
    return found["installer"].image if found else None


def strategic(*documents: Any) -> dict[str, Any]:
    return {"strategicPatches": [yaml.safe_dump(each) for each in documents]}


def operation(verb: str, path: str, value: Any = None) -> dict[str, Any]:
    return {"op": verb, "path": path, "value": value}


def mirror(name: str = "r.example", url: str = "http://m.example", **more: Any) -> dict[str, Any]:
    return {"machine": {"registries": {"mirrors": {name: {"endpoints": [url], **more}}}}}


@pytest.mark.parametrize(
    ("specs", "expected"),
    [
        ([{}], None),
        ([strategic(IMAGE, {"machine": {"install": {"disk": "/dev/sda", "image": ""}}})], "r.example/talos:v1"),
        ([strategic(IMAGE, {"machine": {"install": {"$patch": "delete"}}})], None),
        ([strategic(IMAGE, [operation("remove", "/machine/install/image")])], None),
        ([{"configPatches": [operation("replace", "/machine/install", {"image": "a:1"})]}], "a:1"),
        (
            [{"configPatches": [operation("add", "/machine/install/image", "a:1")]} | strategic(IMAGE)],
            "r.example/talos:v1",
        ),
        ([strategic(IMAGE), {"configPatches": [operation("add", "/machine/install/image", "a:1")]}], "a:1"),
        ([strategic(IMAGE, [operation("move", "/machine/install/extraKernelArgs/0")])], "r.example/talos:v1"),
        ([{"generateType": "none", "data": yaml.safe_dump(IMAGE)}], "r.example/talos:v1"),
        ([{"generateType": "worker", "data": yaml.safe_dump(IMAGE)}], None),
    ],
)
def test_installer_image_is_taken_from_the_last_talos_patch_that_changes_it(
    specs: list[dict[str, Any]], expected: str | None
) -> None:
    found = installer(*specs)
    assert (found and found.display_name) == expected


@pytest.mark.parametrize(
    ("patches", "expected"),
    [
        ([], [ORIGIN]),
        ([mirror()], [MIRRORED, ORIGIN]),
        ([mirror("other.example")], [ORIGIN]),
        ([mirror("*", skipFallback=True)], [MIRRORED]),
        ([mirror("*", "http://x.example"), mirror(url="http://m.example/v2/")], [MIRRORED, ORIGIN]),
        ([mirror(url="http://m.example/v2/p", overridePath=True)], [MIRRORED.replace("/v2", "/v2/p"), ORIGIN]),
        ([mirror(), mirror(url="http://n.example")], [MIRRORED, MIRRORED.replace("//m", "//n"), ORIGIN]),
        ([mirror(), [operation("remove", "/machine/registries/mirrors/r.example/endpoints/0")]], [ORIGIN]),
        (
            [{"kind": "RegistryMirrorConfig", "name": "r.example", "endpoints": [{"url": "http://m.example"}]}],
            [MIRRORED, ORIGIN],
        ),
        ([mirror(url="http://u:p@m.example")], [Status.SKIPPED, ORIGIN]),
        ([{"machine": {"registries": {"config": {"r.example": {"auth": {"password": "p"}}}}}}], [Status.SKIPPED]),
        ([mirror(), {"kind": "RegistryTLSConfig", "name": "m.example"}], [Status.SKIPPED, ORIGIN]),
    ],
)
def test_installer_image_urls_follow_talos_registry_mirror_auth_and_tls_settings(
    patches: list[Any], expected: list[object]
) -> None:
    found = installer(strategic(IMAGE, *patches))
    assert found is not None
    assert [each.status if isinstance(each, ImageProblem) else each for each in found.sources] == expected


@pytest.mark.parametrize(
    "patch",
    ["token: [hunter2", "hunter2", "machine: {install: {image: [hunter2]}}", "[{op: copy, path: /machine/install}]"],
)
def test_error_about_an_unreadable_talos_patch_does_not_reveal_the_patchs_content(patch: str) -> None:
    with pytest.raises(ValueError, match="cannot be determined") as raised:
        installer({"strategicPatches": [patch]})
    assert "hunter2" not in str(raised.value)


@pytest.mark.parametrize(
    ("reference", "url"),
    [
        ("talos", "https://registry-1.docker.io/v2/library/talos/manifests/latest"),
        ("a/b:1", "https://registry-1.docker.io/v2/a/b/manifests/1"),
        ("registry:5000/a/b:v1", "https://registry:5000/v2/a/b/manifests/v1"),
        (f"[fd00::1]:5000/a:v1@{DIGEST}", f"https://[fd00::1]:5000/v2/a/manifests/{DIGEST}"),
    ],
)
def test_image_reference_is_converted_to_the_registry_url_of_its_manifest(reference: str, url: str) -> None:
    image = image_from_reference(reference, {}, ())
    assert image.sources == (url,)
    assert is_waived([validate_waiver(f"missing-image/{image.waiver_name}")], "missing-image", image.waiver_name)


@pytest.mark.parametrize("reference", ["https://r.example/a:1", "u:hunter2@r.example/a", "r.example/a:${TAG}"])
def test_invalid_image_reference_fails_without_appearing_in_the_message(reference: str) -> None:
    image = image_from_reference(reference, {}, ())
    assert [each.status for each in image.sources if isinstance(each, ImageProblem)] == [Status.FAILED]
    assert "r.example" not in repr(image)

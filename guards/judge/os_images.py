"""Find the images that an infrastructure machine template names, by the names of its fields."""

import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from urllib.parse import unquote, urlsplit

from guards.core.preconditions.images import Image, at_url, host_of
from guards.judge.successor import Part
from guards.shared.located import Node

_ADDRESS = re.compile(r"(image|url|uri|checksum)$", re.IGNORECASE)
_OF_A_DISK = re.compile(r"(containerDisk\.image|source\.(http|registry)\.url|customImage)$")
"""KubeVirt's disks, and the image of a Docker machine, which may have been loaded without a registry."""
_NOT_A_REFERENCE_YET = re.compile(r"[${<]|ENC\[|^[A-Z_]+$")
"""In a file, a container image that a template engine, a secret store or Kustomize may yet fill in."""
_NAMES_AN_IMAGE = re.compile(r"image|^(template|ami)\b", re.IGNORECASE)
_VERSION = re.compile(
    r"(?<![\d.])(?:v1[-_](\d\d?)(?:[-_](\d\d?))?|1[-_](\d\d)[-_](\d\d?)|1\.(\d\d?)(?:\.(\d\d?))?)(?!\d)"
)
_TINKERBELL = re.compile(r"""^\s*IMG_URL:\s*["']?([^\s"'{}]+)["']?\s*$""", re.MULTILINE)
_TINKERBELL_FORMAT = "{{.BaseRegistry}}/{{.OSDistro}}-{{.OSVersion}}:{{.KubernetesVersion}}.gz"


@dataclass(frozen=True, slots=True)
class Needed:
    """An image that a new machine needs."""

    what: str
    of: Part
    at: Node
    image: Image
    named: bool = True
    """False if it follows from the Kubernetes version."""
    certain: bool = True
    """False if the machine may work without it."""
    must_answer: bool = False
    """Whether the step pods have to reach it. Any other image holds a run only if it is reported missing."""


def is_reference(of: Part, text: str) -> bool:
    """Return whether a container image in a file will be applied as it is written."""
    return of.keeps_a_variable(text) or not _NOT_A_REFERENCE_YET.search(text)


def os_images(template: Part, version: str, *, live: bool = False) -> Iterator[Needed]:
    """Yield the images that the template gives an address for: any URL in a field such as `image.url`."""
    if template.kind == "TinkerbellMachineTemplate":
        yield from _tinkerbell(template, version)
        return
    is_metal3 = template.kind == "Metal3MachineTemplate"
    for field, node in _texts(template.spec):
        is_final = live or not template.is_substituted or "${" not in node.value
        if "image" in field.lower() and _ADDRESS.search(field) and "://" in node.value and is_final:
            if not field.endswith("checksum"):
                yield Needed("OS image", template, node, at_url(node.value), must_answer=is_metal3)
            elif "live-iso" not in (template.spec.text("image", key) for key in ("diskFormat", "format")):
                url = template.spec.text("image", "url")
                lists = urlsplit(url).path.rpartition("/")[2] if host_of(url) else ""
                checksums = replace(at_url(node.value), lists=lists)
                yield Needed("checksum file", template, node, checksums, must_answer=is_metal3)
        elif node.value and _OF_A_DISK.search(field) and (live or is_reference(template, node.value)):
            address = node.value.replace("docker://", "oci://", 1)
            image = at_url(address if "://" in address else f"oci://{address}")
            yield Needed("OS image", template, node, image, certain=not field.endswith("customImage"))


def _tinkerbell(template: Part, version: str) -> Iterator[Needed]:
    """Yield the image of a Tinkerbell template, unless a part of its address comes from the cluster or the hardware.

    Source: controller/machine/template.go of the provider.
    """
    spec = template.spec
    if node := spec.at("templateOverride") or spec.at("templateInline"):
        addresses = _TINKERBELL.findall(node.text())
    elif node := spec.at("imageLookupFormat") or spec.at("imageLookupBaseRegistry"):
        values = {
            "BaseRegistry": spec.text("imageLookupBaseRegistry"),
            "OSDistro": spec.text("imageLookupOSDistro").lower(),
            "OSVersion": spec.text("imageLookupOSVersion").replace(".", ""),
            "KubernetesVersion": version,
        }
        form = spec.text("imageLookupFormat") or _TINKERBELL_FORMAT
        addresses = [re.sub(r"\{\{ *\.(\w+) *\}\}", lambda found: values.get(found[1]) or found[0], form)]
    else:
        return
    certain = node is not spec.at("imageLookupBaseRegistry")  # the TinkerbellCluster may set another format
    for each in (each for each in addresses if "{" not in each):
        yield Needed("OS image", template, node, at_url(each if "://" in each else f"oci://{each}"), certain=certain)


def versions_in_names(template: Part) -> Iterator[tuple[str, Node, list[tuple[int, ...]]]]:
    """Yield each field that names an image, with the versions 1.Y or 1.Y.Z in that name."""
    for field, node in _texts(template.spec):
        if _NAMES_AN_IMAGE.search(field) and "checksum" not in field.lower() and "\n" not in node.value:
            yield field, node, _versions_in(node.value)
    for each in _tinkerbell(template, "") if template.kind == "TinkerbellMachineTemplate" else ():
        if "\n" in each.at.text():
            yield "IMG_URL", each.at, _versions_in(each.image.label)


def _versions_in(text: str) -> list[tuple[int, ...]]:
    name = unquote(urlsplit(text).path) if host_of(text) else text
    return [(1, *(int(each) for each in found.groups() if each)) for found in _VERSION.finditer(name[:1000])]


def _texts(node: Node, field: str = "") -> Iterator[tuple[str, Node]]:
    if isinstance(node.value, str):
        yield field, node
    for key, below in node.entries().items():
        yield from _texts(below, f"{field}.{key}".lstrip("."))
    for below in node.items():
        yield from _texts(below, field)

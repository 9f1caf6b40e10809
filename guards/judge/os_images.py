"""Find the images that an infrastructure machine template names, by the names of its fields.

Every provider has its own schema, so fields such as `image.url` are recognized by pattern. Tinkerbell is handled
separately, because it embeds the address in a text template, or assembles it from several fields.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from typing import NamedTuple
from urllib.parse import unquote, urlsplit

from guards.core.preconditions.images import Image, image_from_url, parse_url_host
from guards.judge.successor import ConfigObject
from guards.shared.located import YamlNode

_ADDRESS_FIELD = re.compile(r"(image|url|uri|checksum)$", re.IGNORECASE)
_DISK_IMAGE_FIELD = re.compile(r"(containerDisk\.image|source\.(http|registry)\.url|customImage)$")
"""KubeVirt's disks, and the image of a Docker machine, which may have been loaded without a registry."""
_IMAGE_PLACEHOLDER = re.compile(r"[${<]|ENC\[|^[A-Z_]+$")
"""In a file, a container image that a template engine, a secret store or Kustomize may yet fill in."""
_IMAGE_NAME_FIELD = re.compile(r"image|^(template|ami)\b", re.IGNORECASE)
_VERSION = re.compile(
    r"(?<![\d.])(?:"
    r"v1[-_](\d\d?)(?:[-_](\d\d?))?"  # v1-34, v1-34-2
    r"|1[-_](\d\d)[-_](\d\d?)"  # 1_34_2
    r"|1\.(\d\d?)(?:\.(\d\d?))?"  # 1.34, 1.34.2
    r")(?!\d)"
)
"""A version as in `v1-34`, `1_34_2` or `1.34.2`. The groups that match are the minor version and any patch."""
_MAX_SEARCHED_CHARS = 1000
"""How much of an image's name is searched for versions."""
_TINKERBELL_IMAGE_URL = re.compile(r"""^\s*IMG_URL:\s*["']?([^\s"'{}]+)["']?\s*$""", re.MULTILINE)
_TINKERBELL_VARIABLE = re.compile(r"\{\{ *\.(?P<name>\w+) *\}\}")
_TINKERBELL_FORMAT = "{{.BaseRegistry}}/{{.OSDistro}}-{{.OSVersion}}:{{.KubernetesVersion}}.gz"


@dataclass(frozen=True, slots=True)
class RequiredImage:
    """An image that a new machine needs."""

    role: str
    """The image's role in messages, such as `OS image`."""
    config_object: ConfigObject
    """The object that names the image."""
    yaml_node: YamlNode
    """The value in that object, for its file and line."""
    image: Image
    is_explicit: bool = True
    """Whether the user has written the image's name. False for a default that follows from the Kubernetes version."""
    is_certain: bool = True
    """False if the machine may work without it."""
    must_be_reachable: bool = False
    """Whether a run waits if it cannot reach the image's server. If not, it waits only if the image is missing."""


class ImageName(NamedTuple):
    """A field of a template that names an image."""

    field_path: str
    yaml_node: YamlNode
    versions: list[tuple[int, ...]]
    """The versions 1.Y or 1.Y.Z in that name."""


def is_literal_image(part: ConfigObject, text: str) -> bool:
    """Return whether a container image in a file will be applied as it is written."""
    return part.has_unresolved_variable(text) or not _IMAGE_PLACEHOLDER.search(text)


def find_os_images(template: ConfigObject, version: str, *, live: bool = False) -> Iterator[RequiredImage]:
    """Yield the images that the template gives an address for: any URL in a field such as `image.url`.

    `live` says that the template was read from a cluster, so that nothing will replace a variable in it any more.
    """
    if template.kind == "TinkerbellMachineTemplate":
        yield from _tinkerbell_images(template, version)
        return

    for field, node in _string_fields(template.spec):
        if _is_image_url(field, node.value) and (live or _is_literal_url(template, node.value)):
            yield from _files_at_url(template, field, node)
        elif _is_disk_image(field, node.value) and (live or is_literal_image(template, node.value)):
            yield _disk_image(template, field, node)


def _is_literal_url(template: ConfigObject, url: str) -> bool:
    """Return whether a URL in a file will be applied as it is written. Flux may still replace `${VERSION}`."""
    return not (template.is_substituted and "${" in url)


def _is_disk_image(field: str, value: str) -> bool:
    return bool(value and _DISK_IMAGE_FIELD.search(field))


def _disk_image(template: ConfigObject, field: str, node: YamlNode) -> RequiredImage:
    image = _image_at_address(node.value.replace("docker://", "oci://", 1))
    is_pulled = not field.endswith("customImage")  # Docker may have that image locally
    return RequiredImage(role="OS image", config_object=template, yaml_node=node, image=image, is_certain=is_pulled)


def _is_image_url(field: str, value: str) -> bool:
    return "image" in field.lower() and bool(_ADDRESS_FIELD.search(field)) and "://" in value


def _files_at_url(template: ConfigObject, field: str, node: YamlNode) -> Iterator[RequiredImage]:
    """Yield the OS image or the checksum file at a URL."""
    is_metal3 = template.kind == "Metal3MachineTemplate"
    if not field.endswith("checksum"):
        image = image_from_url(node.value)
        yield RequiredImage(
            role="OS image", config_object=template, yaml_node=node, image=image, must_be_reachable=is_metal3
        )
        return

    if "live-iso" in (template.spec.text("image", "diskFormat"), template.spec.text("image", "format")):
        return  # the checksum of a live ISO is not used
    url = template.spec.text("image", "url")
    file_name = ""
    if parse_url_host(url):
        file_name = urlsplit(url).path.rpartition("/")[2]
    checksums = replace(image_from_url(node.value), checksummed_file_name=file_name)
    yield RequiredImage(
        role="checksum file", config_object=template, yaml_node=node, image=checksums, must_be_reachable=is_metal3
    )


def _image_at_address(address: str) -> Image:
    """Return the image at a URL, or in a registry if the address has no scheme."""
    return image_from_url(address if "://" in address else f"oci://{address}")


def _tinkerbell_images(template: ConfigObject, version: str) -> Iterator[RequiredImage]:
    """Yield the image of a Tinkerbell template, unless a part of its address comes from the cluster or the hardware.

    Source: controller/machine/template.go of the provider.
    """
    spec = template.spec
    if node := spec.at("templateOverride") or spec.at("templateInline"):
        addresses = _TINKERBELL_IMAGE_URL.findall(node.text())
    elif node := spec.at("imageLookupFormat") or spec.at("imageLookupBaseRegistry"):
        addresses = [_tinkerbell_address(spec, version)]
    else:
        return

    # If the template sets only the registry, the TinkerbellCluster may set another format than the default.
    is_format_known = node is not spec.at("imageLookupBaseRegistry")
    for address in addresses:
        if "{" not in address:  # every variable has been filled in
            image = _image_at_address(address)
            yield RequiredImage(
                role="OS image", config_object=template, yaml_node=node, image=image, is_certain=is_format_known
            )


def _tinkerbell_address(spec: YamlNode, version: str) -> str:
    """Fill in the lookup format. A variable without a value stays as it is."""
    values = {
        "BaseRegistry": spec.text("imageLookupBaseRegistry"),
        "OSDistro": spec.text("imageLookupOSDistro").lower(),
        "OSVersion": spec.text("imageLookupOSVersion").replace(".", ""),
        "KubernetesVersion": version,
    }

    def fill_in(variable: re.Match[str]) -> str:
        return values.get(variable["name"]) or variable.group()

    lookup_format = spec.text("imageLookupFormat") or _TINKERBELL_FORMAT
    return _TINKERBELL_VARIABLE.sub(fill_in, lookup_format)


def find_image_versions(template: ConfigObject) -> Iterator[ImageName]:
    """Yield each field that names an image, with the versions in that name."""
    for field, node in _string_fields(template.spec):
        names_image = _IMAGE_NAME_FIELD.search(field) and "checksum" not in field.lower()
        if names_image and "\n" not in node.value:
            yield ImageName(field, node, _versions_in(node.value))

    if template.kind == "TinkerbellMachineTemplate":
        for required in _tinkerbell_images(template, version=""):
            if "\n" in required.yaml_node.text():  # an inline template, which the loop above has skipped
                yield ImageName("IMG_URL", required.yaml_node, _versions_in(required.image.display_name))


def _versions_in(text: str) -> list[tuple[int, ...]]:
    name = unquote(urlsplit(text).path) if parse_url_host(text) else text
    versions = []
    for match in _VERSION.finditer(name[:_MAX_SEARCHED_CHARS]):
        numbers = [int(group) for group in match.groups() if group]
        versions.append((1, *numbers))
    return versions


def _string_fields(node: YamlNode, field: str = "") -> Iterator[tuple[str, YamlNode]]:
    """Yield each string below `node` with its dotted path, such as `image.url`. Paths omit list indexes."""
    if isinstance(node.value, str):
        yield field, node
    for key, child in node.entries().items():
        yield from _string_fields(child, f"{field}.{key}".lstrip("."))
    for child in node.items():
        yield from _string_fields(child, field)

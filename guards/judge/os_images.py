"""Find the images that an infrastructure machine template names, and the version numbers in their names.

Every provider has its own schema, so fields such as `image.url` are recognized by pattern. Tinkerbell is the exception.
Its address is either a line `IMG_URL: ADDRESS` in an inline template, or a format whose variables, such as
`{{.OSDistro}}`, are filled in from the `imageLookup*` fields.

A number in a name, such as 1.34.2 in `ubuntu-kube-v1.34.2`, may be the version of Kubernetes, of Talos or of something
else. The caller decides which.
"""

import re
from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple
from urllib.parse import unquote, urlsplit

from guards.core.gate.preconditions.images import image_from_url, parse_url_host
from guards.judge.required_image import RequiredImage, image_at_address, is_literal_image
from guards.judge.successor import ConfigObject
from guards.shared.located import YamlNode
from guards.shared.versions import Version

_ADDRESS_FIELD = re.compile(r"(image|url|uri|checksum)$", re.IGNORECASE)
_DISK_IMAGE_FIELD = re.compile(r"(containerDisk\.image|source\.(http|registry)\.url|customImage)$")
"""KubeVirt's disks, and the image of a Docker machine, which may have been loaded without a registry."""

_TINKERBELL_IMAGE_URL = re.compile(r"""^\s*IMG_URL:\s*["']?([^\s"'{}]+)["']?\s*$""", re.MULTILINE)
_TINKERBELL_VARIABLE = re.compile(r"\{\{ *\.(?P<name>\w+) *\}\}")
_TINKERBELL_FORMAT = "{{.BaseRegistry}}/{{.OSDistro}}-{{.OSVersion}}:{{.KubernetesVersion}}.gz"

_IMAGE_NAME_FIELD = re.compile(r"image|^(template|ami)\b", re.IGNORECASE)
_VERSION = re.compile(
    r"(?<![\d.])(?:"
    r"v1[-_](\d\d?)(?:[-_](\d\d?))?"  # v1-34, v1-34-2
    r"|1[-_](\d\d)[-_](\d\d?)"  # 1_34_2
    r"|1\.(\d\d?)(?:\.(\d\d?))?"  # 1.34, 1.34.2
    r")(?!\d)"
)
"""The groups that match are the minor version and any patch."""
_MAX_SEARCHED_CHARS = 1000  # of an image's name


def find_os_images(template: ConfigObject, version: str, *, is_live: bool = False) -> Iterator[RequiredImage]:
    """Yield the images that the template gives an address for: any URL in a field such as `image.url`.

    `is_live` says that the template was read from a cluster, so that nothing will replace a variable in it any more.
    """
    if template.kind == "TinkerbellMachineTemplate":
        yield from _tinkerbell_images(template, version)
        return

    for field_path, node in _string_fields(template.spec):
        if _is_image_url(field_path, node.value) and (is_live or _is_literal_url(template, node.value)):
            yield from _files_at_url(template, field_path, node)
        elif _is_disk_image(field_path, node.value) and (is_live or is_literal_image(template, node.value)):
            image = image_at_address(node.value.replace("docker://", "oci://", 1))
            is_pulled = not field_path.endswith("customImage")  # Docker may have that image locally
            yield RequiredImage(
                role="OS image", config_object=template, yaml_node=node, image=image, is_certain=is_pulled
            )


def _is_literal_url(template: ConfigObject, url: str) -> bool:
    """Return whether a URL in a file will be applied as it is written. Flux may still replace `${VERSION}`."""
    return not (template.is_substituted and "${" in url)


def _is_disk_image(field_path: str, value: str) -> bool:
    return bool(value and _DISK_IMAGE_FIELD.search(field_path))


def _is_image_url(field_path: str, value: str) -> bool:
    return "image" in field_path.lower() and bool(_ADDRESS_FIELD.search(field_path)) and "://" in value


def _files_at_url(template: ConfigObject, field_path: str, node: YamlNode) -> Iterator[RequiredImage]:
    """Yield the OS image or the checksum file at a URL."""
    is_metal3 = template.kind == "Metal3MachineTemplate"
    if not field_path.endswith("checksum"):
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


def _string_fields(node: YamlNode, field_path: str = "") -> Iterator[tuple[str, YamlNode]]:
    """Yield each string below `node` with its dotted path, such as `image.url`. Paths omit list indexes."""
    if isinstance(node.value, str):
        yield field_path, node
    for key, child in node.entries().items():
        yield from _string_fields(child, f"{field_path}.{key}".lstrip("."))
    for child in node.items():
        yield from _string_fields(child, field_path)


def _tinkerbell_images(template: ConfigObject, version: str) -> Iterator[RequiredImage]:
    """Yield the image of a Tinkerbell template, unless a part of its address comes from the cluster or the hardware.

    Source: controller/machine/template.go of the provider.
    """
    spec = template.spec
    if inline_template := spec.at("templateOverride") or spec.at("templateInline"):
        for address in _TINKERBELL_IMAGE_URL.findall(inline_template.text()):
            yield RequiredImage("OS image", template, inline_template, image_at_address(address))
        return

    registry = spec.at("imageLookupBaseRegistry")
    yaml_node = spec.at("imageLookupFormat") or registry
    if not yaml_node:
        return
    address = _tinkerbell_address(spec, version)
    if "{" in address:
        return  # a variable has no value in this template

    # If the template sets only the registry, the TinkerbellCluster may set another format than the default.
    is_format_known = yaml_node is not registry
    yield RequiredImage("OS image", template, yaml_node, image_at_address(address), is_certain=is_format_known)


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


class ImageName(NamedTuple):
    """A field of a template that names an image."""

    field_path: str
    yaml_node: YamlNode
    versions: list[Version]  # 1.Y or 1.Y.Z


def find_image_versions(template: ConfigObject) -> Iterator[ImageName]:
    """Yield each field that names an image, with the versions in that name."""
    for field_path, node in _string_fields(template.spec):
        names_image = _IMAGE_NAME_FIELD.search(field_path) and "checksum" not in field_path.lower()
        if names_image and "\n" not in node.value:
            yield ImageName(field_path, node, _versions_in(node.value))

    if template.kind == "TinkerbellMachineTemplate":
        for required in _tinkerbell_images(template, version=""):
            if "\n" in required.yaml_node.text():  # an inline template, which the loop above has skipped
                yield ImageName("IMG_URL", required.yaml_node, _versions_in(required.image.display_name))


def _versions_in(text: str) -> list[Version]:
    name = unquote(urlsplit(text).path) if parse_url_host(text) else text
    versions = []
    for match in _VERSION.finditer(name[:_MAX_SEARCHED_CHARS]):
        numbers = [int(group) for group in match.groups() if group]
        versions.append(Version(1, *numbers))
    return versions

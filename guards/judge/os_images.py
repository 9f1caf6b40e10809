"""Find the images that an infrastructure machine template names, by the names of its fields.

Every provider has its own schema, so fields such as `image.url` are recognized by pattern. Tinkerbell is handled
separately, because it embeds the address in a text template, or assembles it from several fields.
"""

import re
from collections.abc import Iterator
from dataclasses import replace
from urllib.parse import urlsplit

from guards.core.preconditions.images import image_from_url, parse_url_host
from guards.judge.required_image import RequiredImage, image_at_address, is_literal_image
from guards.judge.successor import ConfigObject
from guards.judge.tinkerbell import tinkerbell_images
from guards.shared.located import YamlNode

_ADDRESS_FIELD = re.compile(r"(image|url|uri|checksum)$", re.IGNORECASE)
_DISK_IMAGE_FIELD = re.compile(r"(containerDisk\.image|source\.(http|registry)\.url|customImage)$")
"""KubeVirt's disks, and the image of a Docker machine, which may have been loaded without a registry."""


def find_os_images(template: ConfigObject, version: str, *, is_live: bool = False) -> Iterator[RequiredImage]:
    """Yield the images that the template gives an address for: any URL in a field such as `image.url`.

    `is_live` says that the template was read from a cluster, so that nothing will replace a variable in it any more.
    """
    if template.kind == "TinkerbellMachineTemplate":
        yield from tinkerbell_images(template, version)
        return

    for field_path, node in string_fields(template.spec):
        if _is_image_url(field_path, node.value) and (is_live or _is_literal_url(template, node.value)):
            yield from _files_at_url(template, field_path, node)
        elif _is_disk_image(field_path, node.value) and (is_live or is_literal_image(template, node.value)):
            yield _disk_image(template, field_path, node)


def _is_literal_url(template: ConfigObject, url: str) -> bool:
    """Return whether a URL in a file will be applied as it is written. Flux may still replace `${VERSION}`."""
    return not (template.is_substituted and "${" in url)


def _is_disk_image(field_path: str, value: str) -> bool:
    return bool(value and _DISK_IMAGE_FIELD.search(field_path))


def _disk_image(template: ConfigObject, field_path: str, node: YamlNode) -> RequiredImage:
    image = image_at_address(node.value.replace("docker://", "oci://", 1))
    is_pulled = not field_path.endswith("customImage")  # Docker may have that image locally
    return RequiredImage(role="OS image", config_object=template, yaml_node=node, image=image, is_certain=is_pulled)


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


def string_fields(node: YamlNode, field_path: str = "") -> Iterator[tuple[str, YamlNode]]:
    """Yield each string below `node` with its dotted path, such as `image.url`. Paths omit list indexes."""
    if isinstance(node.value, str):
        yield field_path, node
    for key, child in node.entries().items():
        yield from string_fields(child, f"{field_path}.{key}".lstrip("."))
    for child in node.items():
        yield from string_fields(child, field_path)

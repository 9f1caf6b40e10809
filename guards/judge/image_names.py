"""Read version numbers from the names of a machine template's images, such as 1.34.2 from `ubuntu-kube-v1.34.2`.

A number may be the version of Kubernetes, of Talos or of something else. The caller decides which.
"""

import re
from collections.abc import Iterator
from typing import NamedTuple
from urllib.parse import unquote, urlsplit

from guards.core.preconditions.images import parse_url_host
from guards.judge.os_images import string_fields
from guards.judge.successor import ConfigObject
from guards.judge.tinkerbell import tinkerbell_images
from guards.shared.located import YamlNode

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


class ImageName(NamedTuple):
    """A field of a template that names an image."""

    field_path: str
    yaml_node: YamlNode
    versions: list[tuple[int, ...]]
    """The versions 1.Y or 1.Y.Z in that name."""


def find_image_versions(template: ConfigObject) -> Iterator[ImageName]:
    """Yield each field that names an image, with the versions in that name."""
    for field_path, node in string_fields(template.spec):
        names_image = _IMAGE_NAME_FIELD.search(field_path) and "checksum" not in field_path.lower()
        if names_image and "\n" not in node.value:
            yield ImageName(field_path, node, _versions_in(node.value))

    if template.kind == "TinkerbellMachineTemplate":
        for required in tinkerbell_images(template, version=""):
            if "\n" in required.yaml_node.text():  # an inline template, which the loop above has skipped
                yield ImageName("IMG_URL", required.yaml_node, _versions_in(required.image.display_name))


def _versions_in(text: str) -> list[tuple[int, ...]]:
    name = unquote(urlsplit(text).path) if parse_url_host(text) else text
    versions = []
    for match in _VERSION.finditer(name[:_MAX_SEARCHED_CHARS]):
        numbers = [int(group) for group in match.groups() if group]
        versions.append((1, *numbers))
    return versions

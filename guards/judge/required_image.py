"""An image that a new machine needs, and the place in the configuration that names it."""

import re
from dataclasses import dataclass

from guards.core.gate.preconditions.images import Image, image_from_url
from guards.judge.successor import ConfigObject
from guards.shared.located import YamlNode

_IMAGE_PLACEHOLDER = re.compile(r"[${<]|ENC\[|^[A-Z_]+$")
"""In a file, a container image that a template engine, a secret store or Kustomize may yet fill in."""


@dataclass(frozen=True, slots=True)
class RequiredImage:
    role: str  # for messages, such as `OS image`
    config_object: ConfigObject  # the object that names the image
    yaml_node: YamlNode  # the value in that object, for its file and line
    image: Image
    is_explicit: bool = True  # False for a default that follows from the Kubernetes version
    is_certain: bool = True  # False if the machine may work without it
    must_be_reachable: bool = False
    """Whether a run waits if it cannot reach the image's server. If not, it waits only if the image is missing."""


def is_literal_image(config_object: ConfigObject, text: str) -> bool:
    """Return whether a container image in a file will be applied as it is written."""
    return config_object.has_unresolved_variable(text) or not _IMAGE_PLACEHOLDER.search(text)


def image_at_address(address: str) -> Image:
    """Return the image at a URL, or in a registry if the address has no scheme."""
    return image_from_url(address if "://" in address else f"oci://{address}")

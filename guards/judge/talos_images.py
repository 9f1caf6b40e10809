"""Find the container images in a Talos configuration, and the registries from which a new machine pulls them.

Talos runs the installer, the kubelet, etcd and the control plane from container images. A patch can name each image,
as in `machine.kubelet.image`. Otherwise, a Kubernetes component gets a default image that is tagged with the pool's
version. Registry mirrors in the same configuration change where the machine looks for them.

If the effect of a patch cannot be predicted, neither can the images. `require_images` then raises an error, while
`images_by_component` and the functions that select from it return nothing.
"""

import re

from guards.core.preconditions.images import Image, image_from_reference
from guards.judge.required_image import RequiredImage, is_literal_image
from guards.judge.successor import ConfigObject, Successor
from guards.judge.talos.generation import is_generated
from guards.judge.talos.merging import MAIN_DOCUMENT
from guards.judge.talos.rendering import RenderedConfig, render_config
from guards.judge.talos_components import (
    COMPONENTS,
    ETCD,
    INSTALLER,
    Component,
    component_settings,
    image_node,
    runs_on,
)
from guards.judge.talos_registries import find_mirrors, find_private_registries, get_nested

_FULL_VERSION = re.compile(r"v\d+\.\d+\.\d+[-.\w]*")


def require_images(successor: Successor) -> dict[str, RequiredImage]:
    """Return the images of the machine's Talos configuration, by component.

    Raises ValueError if they cannot be determined.
    """
    try:
        return successor.cached(_find_images)
    except (ValueError, LookupError, TypeError, AttributeError, RecursionError):
        # A patch can have any shape, and the original message could quote a secret.
        raise ValueError("the images cannot be determined from the Talos patches") from None


def find_installer_image(successor: Successor) -> RequiredImage | None:
    return images_by_component(successor).get(INSTALLER)


def kubernetes_images(successor: Successor) -> list[RequiredImage]:
    """Return the images whose tag is a Kubernetes version."""
    return [image for name, image in images_by_component(successor).items() if name not in (INSTALLER, ETCD)]


def component_images(successor: Successor) -> list[RequiredImage]:
    """Return the images of Kubernetes and etcd, which are all images except the installer."""
    return [image for name, image in images_by_component(successor).items() if name != INSTALLER]


def image_tag(image: Image) -> str:
    without_digest = image.display_name.partition("@")[0]
    name_and_tag = without_digest.rpartition("/")[2]  # the registry can have a colon too, before its port
    return name_and_tag.partition(":")[2]


def images_by_component(successor: Successor) -> dict[str, RequiredImage]:
    """Return the same as `require_images`, but nothing if the images cannot be determined."""
    try:
        return require_images(successor)
    except ValueError:
        return {}


def _find_images(successor: Successor) -> dict[str, RequiredImage]:
    config = successor.talos_config
    if config is None:
        return {}
    rendering = render_config(successor)
    if not rendering.is_exact:
        raise ValueError("the result of a patch is unknown")

    finder = _ImageFinder(successor, config, rendering)
    images = {}
    for component in COMPONENTS:
        if image := finder.find(component):
            images[component.name] = image
    return images


class _ImageFinder:
    """Finds the images in a Talos configuration to which all patches have been applied."""

    def __init__(self, successor: Successor, config: ConfigObject, rendering: RenderedConfig) -> None:
        self.successor = successor
        self.config = config
        self.rendering = rendering
        self.documents = {key: node.to_python() for key, node in rendering.documents.items()}
        self.mirrors = dict(find_mirrors(self.documents))
        self.private_registries = list(find_private_registries(self.documents))
        main_document = self.documents.get(MAIN_DOCUMENT)
        self.has_image_cache = get_nested(main_document, "machine", "features", "imageCache", "localEnabled")

    def find(self, component: Component) -> RequiredImage | None:
        """Return the component's image, or None if the machine does not run it or its image is unknown."""
        settings = component_settings(self.documents, component)
        if not runs_on(self.successor, component, settings):
            return None
        if reference := settings.get("image"):
            return self._explicit_image(component, reference)
        if component.registry and is_generated(self.config):
            return self._default_image(component)
        return None

    def _explicit_image(self, component: Component, reference: str) -> RequiredImage | None:
        yaml_node = image_node(self.rendering, component)
        patch = self.rendering.find_source_patch(yaml_node)
        config_object = patch.config_object if patch else self.config
        is_final = self.successor.capabilities.has_live_objects or is_literal_image(config_object, reference)
        if not is_final:
            return None  # such as `kubelet:${VERSION}` in git, which Flux completes when it applies the object
        return RequiredImage(
            role=f"{component.name} image",
            config_object=config_object,
            yaml_node=yaml_node,
            image=image_from_reference(reference, self.mirrors, self.private_registries),
            must_be_reachable=component.name == INSTALLER,
        )

    def _default_image(self, component: Component) -> RequiredImage | None:
        version = self.successor.version.text()
        if not _FULL_VERSION.fullmatch(version):
            return None
        reference = f"{component.registry}/{component.name}:{version}"
        return RequiredImage(
            role=f"{component.name} image",
            config_object=self.successor.pool,
            yaml_node=self.successor.version,
            image=image_from_reference(reference, self.mirrors, self.private_registries),
            is_explicit=False,
            is_certain=not self.has_image_cache,  # with a cache, the machine may never pull it
        )

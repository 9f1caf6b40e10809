"""Find the container images in a Talos configuration, and the registries from which a new machine pulls them.

Talos runs the installer, the kubelet, etcd and the control plane from container images. A patch can name each image,
as in `machine.kubelet.image`, or from Talos 1.14 on in a document such as `KubeletConfig`. Otherwise, a Kubernetes
component gets a default image that is tagged with the pool's version. Registry mirrors change where the machine looks
for them. Mirrors and private registries are either under `machine.registries`, or in one document per registry.

If the effect of a patch cannot be predicted, neither can the images. `require_images` then raises an error, while
`images_by_component` and the functions that select from it return nothing.
"""

import re
from collections.abc import Iterator
from typing import Any, NamedTuple

from guards.core.gate.preconditions.images import Image, Mirror, MirrorEndpoint, image_from_reference
from guards.judge.required_image import RequiredImage, is_literal_image
from guards.judge.successor import ConfigObject, Successor
from guards.judge.talos.merging import MAIN_DOCUMENT, UNNAMED
from guards.judge.talos.rendering import RenderedConfig, is_generated, render_config
from guards.shared.located import YamlNode

_FULL_VERSION = re.compile(r"v\d+\.\d+\.\d+[-.\w]*")

INSTALLER = "installer"
ETCD = "etcd"
_KUBERNETES_REGISTRY = "registry.k8s.io"

_PlainDocuments = dict[tuple[str, str], Any]  # the documents of a rendering, as plain values


class Component(NamedTuple):
    """A program that Talos runs from a container image, and where the configuration names that image."""

    name: str
    section: tuple[str, str]  # the parent of its `image` in the main document
    kind: str = ""  # the document that replaces that section from Talos 1.14 or 1.15 on
    registry: str = ""  # of its default image, if that is named after the Kubernetes version
    path_in_kind: tuple[str, ...] = ()  # the parent of its `image` in the document `kind`


_COMPONENTS = (
    Component(INSTALLER, ("machine", "install"), "UnattendedInstallConfig", path_in_kind=("installer",)),
    Component("kubelet", ("machine", "kubelet"), kind="KubeletConfig", registry="ghcr.io/siderolabs"),
    Component("kube-apiserver", ("cluster", "apiServer"), kind="KubeAPIServerConfig", registry=_KUBERNETES_REGISTRY),
    Component(
        "kube-controller-manager",
        ("cluster", "controllerManager"),
        kind="KubeControllerManagerConfig",
        registry=_KUBERNETES_REGISTRY,
    ),
    Component("kube-scheduler", ("cluster", "scheduler"), kind="KubeSchedulerConfig", registry=_KUBERNETES_REGISTRY),
    Component("kube-proxy", ("cluster", "proxy"), kind="KubeProxyConfig", registry=_KUBERNETES_REGISTRY),
    Component(ETCD, ("cluster", "etcd"), kind="EtcdMemberConfig"),
)


def require_images(successor: Successor) -> dict[str, RequiredImage]:
    """Return the images of the machine's Talos configuration, by component.

    Raises ValueError if they cannot be determined.
    """
    try:
        return successor.cached(_find_images)
    except ValueError, LookupError, TypeError, AttributeError, RecursionError:
        # A patch can have any shape, and the original message could quote a secret.
        raise ValueError("the images cannot be determined from the Talos patches") from None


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


def find_installer_image(successor: Successor) -> RequiredImage | None:
    return images_by_component(successor).get(INSTALLER)


def kubernetes_images(successor: Successor) -> list[RequiredImage]:
    """Return the images whose tag is a Kubernetes version."""
    return [image for name, image in images_by_component(successor).items() if name not in (INSTALLER, ETCD)]


def component_images(successor: Successor) -> list[RequiredImage]:
    """Return the images of Kubernetes and etcd, which are all images except the installer."""
    return [image for name, image in images_by_component(successor).items() if name != INSTALLER]


def _find_images(successor: Successor) -> dict[str, RequiredImage]:
    config = successor.talos_config
    if config is None:
        return {}
    rendering = render_config(successor)
    if not rendering.is_exact:
        raise ValueError("the result of a patch is unknown")

    finder = _ImageFinder(successor, config, rendering)
    images = {}
    for component in _COMPONENTS:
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
        self.mirrors = dict(_find_mirrors(self.documents))
        self.private_registries = list(_find_private_registries(self.documents))
        main_document = self.documents.get(MAIN_DOCUMENT)
        self.has_image_cache = _get_nested(main_document, "machine", "features", "imageCache", "localEnabled")

    def find(self, component: Component) -> RequiredImage | None:
        """Return the component's image, or None if the machine does not run it or its image is unknown."""
        settings = _component_settings(self.documents, component)
        if not _runs_on(self.successor, component, settings):
            return None
        if reference := settings.get("image"):
            return self._explicit_image(component, reference)
        if component.registry and is_generated(self.config):
            return self._default_image(component)
        return None

    def _explicit_image(self, component: Component, reference: str) -> RequiredImage | None:
        yaml_node = _image_node(self.rendering, component)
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


def _component_settings(documents: _PlainDocuments, component: Component) -> dict[str, Any]:
    """Return a component's settings. Its own document overrides its section of the main document."""
    in_main: dict[str, Any] = _get_nested(documents.get(MAIN_DOCUMENT), *component.section) or {}
    in_document: dict[str, Any] = {}
    if component.kind:
        in_document = _get_nested(documents.get((component.kind, UNNAMED)), *component.path_in_kind) or {}
    return in_main | in_document


def _runs_on(successor: Successor, component: Component, settings: dict[str, Any]) -> bool:
    """Return whether the machine runs the component. Those under `cluster` are configured by the control plane."""
    if settings.get("disabled") is True or settings.get("enabled") is False:
        return False
    top_level_key, _ = component.section
    return successor.is_control_plane or top_level_key != "cluster"


def _image_node(rendering: RenderedConfig, component: Component) -> YamlNode:
    """Return the YAML value that sets the component's image, for its file and line."""
    document = rendering.documents.get((component.kind, UNNAMED))
    if component.kind and document:
        image = document.at(*component.path_in_kind, "image")
        if image:
            return image
    node, _ = rendering.main_document.find_nearest(*component.section, "image")
    return node


def _find_mirrors(documents: _PlainDocuments) -> Iterator[tuple[str, Mirror]]:
    """Yield each registry's mirror from the main document, and then from the documents that replace that section."""
    in_main = _get_nested(documents.get(MAIN_DOCUMENT), "machine", "registries", "mirrors") or {}
    for registry, mirror in in_main.items():
        if mirror:
            overrides_path = bool(mirror.get("overridePath"))
            urls = mirror.get("endpoints") or ()
            endpoints = tuple(MirrorEndpoint(url, overrides_path) for url in urls)
            yield registry, Mirror(endpoints, bool(mirror.get("skipFallback")))

    for (kind, registry), mirror in documents.items():
        if mirror and kind == "RegistryMirrorConfig":
            entries = mirror.get("endpoints") or ()  # here each endpoint has its own overridePath
            endpoints = tuple(MirrorEndpoint(entry["url"], bool(entry.get("overridePath"))) for entry in entries)
            yield registry, Mirror(endpoints, bool(mirror.get("skipFallback")))


def _find_private_registries(documents: _PlainDocuments) -> Iterator[str]:
    """Yield the registries for which the machine has credentials or TLS settings."""
    in_main = _get_nested(documents.get(MAIN_DOCUMENT), "machine", "registries", "config") or {}
    for registry, settings in in_main.items():
        if settings:
            yield registry
    for (kind, registry), settings in documents.items():
        if settings and kind in ("RegistryAuthConfig", "RegistryTLSConfig"):
            yield registry


def _get_nested(value: Any, *keys: str) -> Any:
    """Return the value under these keys of nested dictionaries, or None if one is missing."""
    for key in keys:
        if not value:
            return None
        value = value.get(key)
    return value

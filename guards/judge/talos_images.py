"""Find the container images in a Talos configuration, and the registries from which a new machine pulls them.

Talos runs the installer, the kubelet, etcd and the control plane from container images. A patch can name each image,
as in `machine.kubelet.image`. Otherwise, a Kubernetes component gets a default image that is tagged with the pool's
version. Registry mirrors in the same configuration change where the machine looks for them.

The input is a `Successor`: the objects that shape a pool's next machine. `_find_images` applies their patches, and
returns a `RequiredImage` for each component. Its `part` and `node` are the object and the YAML value that a user would
edit to get another image. It is `certain` unless the machine may work without pulling it.

If the effect of a patch cannot be predicted, neither can the images. `require_images` then raises an error, while
`images_by_component` and the functions that select from it return nothing.
"""

import re
from collections.abc import Iterator
from typing import Any, NamedTuple

from guards.core.preconditions.images import Image, Mirror, MirrorEndpoint, image_from_reference
from guards.judge.os_images import RequiredImage, is_literal_image
from guards.judge.successor import Successor
from guards.judge.talos.merging import MAIN_DOCUMENT, UNNAMED
from guards.judge.talos.rendering import RenderedConfig, is_generated, render_config
from guards.shared.located import YamlNode

_Documents = dict[tuple[str, str], Any]
"""Talos config documents by (kind, name). Both are empty for the main machine config."""
_INSTALLER = "installer"
_ETCD = "etcd"
_KUBERNETES_REGISTRY = "registry.k8s.io"
_FULL_VERSION = re.compile(r"v\d+\.\d+\.\d+[-.\w]*")


class _Component(NamedTuple):
    """A program that Talos runs from a container image, and where the configuration names that image."""

    name: str
    section: tuple[str, str]
    """The parent of its `image` in the main document."""
    kind: str = ""
    """The document that replaces that section from Talos 1.14 on, if there is one."""
    registry: str = ""
    """The registry of its default image, if that is named after the Kubernetes version."""
    path_in_kind: tuple[str, ...] = ()
    """The parent of its `image` in the document `kind`."""


_COMPONENTS = (
    _Component(_INSTALLER, ("machine", "install"), "UnattendedInstallConfig", path_in_kind=("installer",)),
    _Component("kubelet", ("machine", "kubelet"), kind="KubeletConfig", registry="ghcr.io/siderolabs"),
    _Component("kube-apiserver", ("cluster", "apiServer"), kind="KubeAPIServerConfig", registry=_KUBERNETES_REGISTRY),
    _Component(
        "kube-controller-manager",
        ("cluster", "controllerManager"),
        kind="KubeControllerManagerConfig",
        registry=_KUBERNETES_REGISTRY,
    ),
    _Component("kube-scheduler", ("cluster", "scheduler"), kind="KubeSchedulerConfig", registry=_KUBERNETES_REGISTRY),
    _Component("kube-proxy", ("cluster", "proxy"), kind="KubeProxyConfig", registry=_KUBERNETES_REGISTRY),
    _Component(_ETCD, ("cluster", "etcd")),
)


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
    return images_by_component(successor).get(_INSTALLER)


def kubernetes_images(successor: Successor) -> list[RequiredImage]:
    """Return the images whose tag is a Kubernetes version."""
    return [image for name, image in images_by_component(successor).items() if name not in (_INSTALLER, _ETCD)]


def component_images(successor: Successor) -> list[RequiredImage]:
    """Return the images of Kubernetes and etcd, which are all images except the installer."""
    return [image for name, image in images_by_component(successor).items() if name != _INSTALLER]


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
    """Return each component's image: the one that a patch sets, or the default for the pool's version."""
    config = successor.talos_config
    if config is None:
        return {}
    rendering = render_config(successor)
    if not rendering.is_exact:
        raise ValueError("the result of a patch is unknown")

    documents = {key: node.to_python() for key, node in rendering.documents.items()}
    mirrors = dict(_find_mirrors(documents))
    private_registries = list(_find_private_registries(documents))
    version = successor.version.text()
    has_default_images = is_generated(config) and _FULL_VERSION.fullmatch(version)
    has_image_cache = _get_nested(documents.get(MAIN_DOCUMENT), "machine", "features", "imageCache", "localEnabled")

    images = {}
    for component in _COMPONENTS:
        settings = _component_settings(documents, component)
        if not _runs_on(successor, component, settings):
            continue

        name = component.name
        if reference := settings.get("image"):
            node = _image_node(rendering, component)
            patch = rendering.find_source_patch(node)
            source_object = patch.config_object if patch else config
            is_already_applied = successor.capabilities.has_live_objects
            if not is_already_applied and not is_literal_image(source_object, reference):
                continue  # such as `kubelet:${VERSION}` in git, which Flux completes when it applies the object
            images[name] = RequiredImage(
                role=f"{name} image",
                config_object=source_object,
                yaml_node=node,
                image=image_from_reference(reference, mirrors, private_registries),
                must_be_reachable=name == _INSTALLER,
            )
        elif component.registry and has_default_images:
            image = image_from_reference(f"{component.registry}/{name}:{version}", mirrors, private_registries)
            # With an image cache, the machine may never pull it.
            images[name] = RequiredImage(
                role=f"{name} image",
                config_object=successor.pool,
                yaml_node=successor.version,
                image=image,
                is_explicit=False,
                is_certain=not has_image_cache,
            )
    return images


def _component_settings(documents: _Documents, component: _Component) -> dict[str, Any]:
    """Return a component's settings. Its own document overrides its section of the main document."""
    in_main: dict[str, Any] = _get_nested(documents.get(MAIN_DOCUMENT), *component.section) or {}
    in_document: dict[str, Any] = {}
    if component.kind:
        in_document = _get_nested(documents.get((component.kind, UNNAMED)), *component.path_in_kind) or {}
    return in_main | in_document


def _runs_on(successor: Successor, component: _Component, settings: dict[str, Any]) -> bool:
    """Return whether the machine runs the component. Those under `cluster` are configured by the control plane."""
    if settings.get("disabled") is True or settings.get("enabled") is False:
        return False
    top_level_key, _ = component.section
    return successor.is_control_plane or top_level_key != "cluster"


def _image_node(rendering: RenderedConfig, component: _Component) -> YamlNode:
    """Return the YAML value that sets the component's image, for its file and line."""
    if component.kind:
        document = rendering.documents.get((component.kind, UNNAMED))
        if document and (image := document.at(*component.path_in_kind, "image")):
            return image
    node, _ = rendering.main_document.find_nearest(*component.section, "image")
    return node


def _get_nested(value: Any, *keys: str) -> Any:
    """Return the value under these keys of nested dictionaries, or None if one is missing."""
    for key in keys:
        if not value:
            return None
        value = value.get(key)
    return value


def _find_mirrors(documents: _Documents) -> Iterator[tuple[str, Mirror]]:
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


def _find_private_registries(documents: _Documents) -> Iterator[str]:
    """Yield the registries for which the machine has credentials or TLS settings."""
    in_main = _get_nested(documents.get(MAIN_DOCUMENT), "machine", "registries", "config") or {}
    for registry, settings in in_main.items():
        if settings:
            yield registry
    for (kind, registry), settings in documents.items():
        if settings and kind in ("RegistryAuthConfig", "RegistryTLSConfig"):
            yield registry

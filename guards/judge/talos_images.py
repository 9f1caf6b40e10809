"""Find the container images in a Talos configuration, and the registries from which a new machine pulls them."""

import re
from collections.abc import Iterator
from typing import Any

from guards.core.preconditions.images import Image, Mirror, in_registry
from guards.judge.os_images import Needed, is_reference
from guards.judge.successor import Successor
from guards.judge.talos.merging import MAIN
from guards.judge.talos.rendering import rendered

_Documents = dict[tuple[str, str], Any]
"""Talos config documents by (kind, name). Both are empty for the main machine config."""
_INSTALLER, _ETCD = "installer", "etcd"
_FIELDS = {
    _INSTALLER: (("machine", "install"), ("UnattendedInstallConfig", "installer"), ""),
    "kubelet": (("machine", "kubelet"), ("KubeletConfig",), "ghcr.io/siderolabs"),
    "kube-apiserver": (("cluster", "apiServer"), ("KubeAPIServerConfig",), "registry.k8s.io"),
    "kube-controller-manager": (("cluster", "controllerManager"), ("KubeControllerManagerConfig",), "registry.k8s.io"),
    "kube-scheduler": (("cluster", "scheduler"), ("KubeSchedulerConfig",), "registry.k8s.io"),
    "kube-proxy": (("cluster", "proxy"), ("KubeProxyConfig",), "registry.k8s.io"),
    _ETCD: (("cluster", "etcd"), ("",), ""),
}
"""For each component: the parent of its `image` in the main document, the same in the document that replaces it from
Talos 1.14 on, and the registry of its default image if that is named after the Kubernetes version.
"""


def needed(successor: Successor) -> dict[str, Needed]:
    """Return the images of the machine's Talos configuration, by component.

    Raises ValueError if they cannot be determined.
    """
    try:
        return successor.once(_needed)
    except (ValueError, LookupError, TypeError, AttributeError, RecursionError):
        raise ValueError("the images cannot be determined from the Talos patches") from None


def installer_of(successor: Successor) -> Needed | None:
    return images_by_component(successor).get(_INSTALLER)


def kubernetes_images(successor: Successor) -> list[Needed]:
    """Return the images whose tag is a Kubernetes version."""
    return [each for name, each in images_by_component(successor).items() if name not in (_INSTALLER, _ETCD)]


def component_images(successor: Successor) -> list[Needed]:
    return [each for name, each in images_by_component(successor).items() if name != _INSTALLER]


def tag_of(image: Image) -> str:
    return image.label.partition("@")[0].rpartition("/")[2].partition(":")[2]


def images_by_component(successor: Successor) -> dict[str, Needed]:
    """Return the same as `needed`, but nothing if the images cannot be determined."""
    try:
        return needed(successor)
    except ValueError:
        return {}


def _needed(successor: Successor) -> dict[str, Needed]:
    if (config := successor.talos) is None:
        return {}
    rendering, version = rendered(successor), successor.version.text()
    if not rendering.exact:
        raise ValueError
    documents = {key: node.plain() for key, node in rendering.documents.items()}
    mirrors, private = dict(_mirrors(documents)), list(_private(documents))
    has_defaults = config.spec.text("generateType") != "none" and re.fullmatch(r"v\d+\.\d+\.\d+[-.\w]*", version)
    is_cached = bool(_at(documents.get(MAIN), "machine", "features", "imageCache", "localEnabled"))
    found = {}
    for name, (path, (kind, *below), registry) in _FIELDS.items():
        settings = (_at(documents.get(MAIN), *path) or {}) | ((kind and _at(documents.get((kind, "")), *below)) or {})
        is_off = settings.get("disabled") is True or settings.get("enabled") is False
        if is_off or (path[0] == "cluster" and not successor.is_control_plane):
            continue
        if reference := settings.get("image"):
            own = rendering.documents.get((kind, "")) if kind else None
            node = (own and own.at(*below, "image")) or rendering.main.nearest(*path, "image")[0]
            patch = rendering.author(node)
            author = patch.of if patch else config
            if successor.means.live or is_reference(author, reference):
                image = in_registry(reference, mirrors, private)
                found[name] = Needed(f"{name} image", author, node, image, must_answer=name == _INSTALLER)
        elif registry and has_defaults:
            image = in_registry(f"{registry}/{name}:{version}", mirrors, private)
            at = successor.version
            found[name] = Needed(f"{name} image", successor.pool, at, image, named=False, certain=not is_cached)
    return found


def _at(node: Any, *keys: str) -> Any:
    for key in keys:
        node = (node or {}).get(key)
    return node


def _mirrors(documents: _Documents) -> Iterator[tuple[str, Mirror]]:
    for name, each in (_at(documents.get(MAIN), "machine", "registries", "mirrors") or {}).items():
        if each:
            endpoints = tuple((url, bool(each.get("overridePath"))) for url in each.get("endpoints") or ())
            yield name, Mirror(endpoints, bool(each.get("skipFallback")))
    for (kind, name), each in documents.items():
        if each and kind == "RegistryMirrorConfig":
            endpoints = tuple((one["url"], bool(one.get("overridePath"))) for one in each.get("endpoints") or ())
            yield name, Mirror(endpoints, bool(each.get("skipFallback")))


def _private(documents: _Documents) -> Iterator[str]:
    config = _at(documents.get(MAIN), "machine", "registries", "config") or {}
    yield from (name for name, each in config.items() if each)
    kinds = ("RegistryAuthConfig", "RegistryTLSConfig")
    yield from (name for (kind, name), each in documents.items() if each and kind in kinds)

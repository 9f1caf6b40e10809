"""Find the container images in a Talos configuration, and the registries from which a new machine pulls them."""

import re
from collections.abc import Iterator, Mapping
from typing import Any

from guards.core.preconditions.images import Image, Mirror, in_registry
from guards.judge.os_images import Needed
from guards.judge.successor import Part, Successor
from guards.shared.located import Node

_Documents = dict[tuple[str, str], Any]
"""Talos config documents by (kind, name). Both are empty for the main machine config."""
_MAIN = "", ""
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
_READ = ("/machine/registries/", *(f"/{'/'.join(path)}/image/" for path, _, _ in _FIELDS.values()), "/cluster/proxy/")


def needed(successor: Successor) -> dict[str, Needed]:
    """Return the images of the machine's Talos configuration, by component.

    Raises ValueError if they cannot be determined.
    """
    try:
        return successor.once(_needed)
    except (ValueError, LookupError, TypeError, AttributeError, RecursionError):
        raise ValueError("the images cannot be determined from the Talos patches") from None


def installer_of(successor: Successor) -> Needed | None:
    return _known(successor).get(_INSTALLER)


def kubernetes_images(successor: Successor) -> list[Needed]:
    """Return the images whose tag is a Kubernetes version."""
    return [each for name, each in _known(successor).items() if name not in (_INSTALLER, _ETCD)]


def component_images(successor: Successor) -> list[Needed]:
    return [each for name, each in _known(successor).items() if name != _INSTALLER]


def tag_of(image: Image) -> str:
    return image.label.partition("@")[0].rpartition("/")[2].partition(":")[2]


def _known(successor: Successor) -> dict[str, Needed]:
    try:
        return needed(successor)
    except ValueError:
        return {}


def _needed(successor: Successor) -> dict[str, Needed]:
    if (config := successor.talos) is None:
        return {}
    documents, version = _documents(successor), successor.version.text()
    mirrors, private = dict(_mirrors(documents)), list(_private(documents))
    has_defaults = config.spec.text("generateType") != "none" and re.fullmatch(r"v\d+\.\d+\.\d+[-.\w]*", version)
    is_cached = bool(_at(documents.get(_MAIN), "machine", "features", "imageCache", "localEnabled"))
    found = {}
    for name, (path, (kind, *below), registry) in _FIELDS.items():
        settings = (_at(documents.get(_MAIN), *path) or {}) | ((kind and _at(documents.get((kind, "")), *below)) or {})
        is_off = settings.get("disabled") is True or settings.get("enabled") is False
        if is_off or (path[0] == "cluster" and not successor.is_control_plane):
            continue
        if reference := settings.get("image"):
            if "${" not in reference:  # something has yet to fill it in
                image = in_registry(reference, mirrors, private)
                found[name] = Needed(f"{name} image", *_origin(successor, reference), image)
        elif registry and has_defaults:
            image = in_registry(f"{registry}/{name}:{version}", mirrors, private)
            at = successor.version
            found[name] = Needed(f"{name} image", successor.pool, at, image, named=False, certain=not is_cached)
    return found


def _patches(successor: Successor) -> Iterator[tuple[Part, Node]]:
    """Yield the documents of the Talos config patches, in the order in which they are applied."""
    for part in filter(None, (successor.talos, successor.server_class)):
        data = [node] if part.spec.text("generateType") == "none" and (node := part.spec.at("data")) else []
        yield from ((part, each) for text in data for each in successor.means.documents(text))
        yield from ((part, each) for each in filter(None, [part.spec.at("configPatches")]))
        for text in part.spec.items("strategicPatches"):
            yield from ((part, each) for each in successor.means.documents(text))


def _origin(successor: Successor, value: str) -> tuple[Part, Node]:
    """Return where the last patch has this value."""

    def matches(node: Node) -> Iterator[Node]:
        yield from [node] if node.value == value else ()
        yield from (found for each in (*node.entries().values(), *node.items()) for found in matches(each))

    return [(part, node) for part, document in _patches(successor) for node in matches(document)][-1]


def _documents(successor: Successor) -> _Documents:
    documents: _Documents = {}
    for _, node in _patches(successor):
        if isinstance(patch := node.plain(), list):
            for operation in patch:
                documents[_MAIN] = _operated(documents.get(_MAIN), operation)
        elif patch is not None:
            key = patch.get("kind", ""), patch.get("name", "")
            documents[key] = _merged(documents.get(key), patch)
    return documents


def _merged(base: Any, patch: Any) -> Any:
    if isinstance(patch, dict) and patch.get("$patch") == "delete":
        return None
    if isinstance(base, dict) and isinstance(patch, dict):
        return base | {key: _merged(base.get(key), value) for key, value in patch.items()}
    if isinstance(base, list) and isinstance(patch, list):
        return base + patch
    return base if patch in (None, "") else patch


def _operated(document: Any, operation: Mapping[str, Any]) -> Any:
    """Apply a JSON6902 operation to the machine config if it affects an image or the registries."""
    verb, paths = operation["op"], [f"{operation[key]}/" for key in ("path", "from") if key in operation]
    if verb == "test" or not any(path.startswith(each) or each.startswith(path) for path in paths for each in _READ):
        return document
    if verb not in ("add", "replace", "remove"):
        raise ValueError(verb)
    keys = [key.replace("~1", "/").replace("~0", "~") for key in operation["path"].split("/")[1:]]
    return _with(document, keys, verb, None if verb == "remove" else operation["value"])


def _with(node: Any, keys: list[str], verb: str, value: Any) -> Any:
    if not keys:
        return value
    key, *rest = keys
    if not isinstance(node, list):
        return (node or {}) | {key: _with(_at(node, key), rest, verb, value)}
    index = len(node) if key == "-" else int(key)  # the lists that are read hold only texts
    return node[:index] + ([] if verb == "remove" else [value]) + node[index + (verb != "add") :]


def _at(node: Any, *keys: str) -> Any:
    for key in keys:
        node = (node or {}).get(key)
    return node


def _mirrors(documents: _Documents) -> Iterator[tuple[str, Mirror]]:
    for name, each in (_at(documents.get(_MAIN), "machine", "registries", "mirrors") or {}).items():
        if each:
            endpoints = tuple((url, bool(each.get("overridePath"))) for url in each.get("endpoints") or ())
            yield name, Mirror(endpoints, bool(each.get("skipFallback")))
    for (kind, name), each in documents.items():
        if each and kind == "RegistryMirrorConfig":
            endpoints = tuple((one["url"], bool(one.get("overridePath"))) for one in each.get("endpoints") or ())
            yield name, Mirror(endpoints, bool(each.get("skipFallback")))


def _private(documents: _Documents) -> Iterator[str]:
    config = _at(documents.get(_MAIN), "machine", "registries", "config") or {}
    yield from (name for name, each in config.items() if each)
    kinds = ("RegistryAuthConfig", "RegistryTLSConfig")
    yield from (name for (kind, name), each in documents.items() if each and kind in kinds)

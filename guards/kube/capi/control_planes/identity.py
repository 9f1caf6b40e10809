"""Tell which provider runs a control plane, where several implement its kind.

Sidero Labs' provider and the community's fork both serve TalosControlPlane v1beta1, have the same image name, and have
both released a 0.6. But each puts a finalizer of its own on a control plane before it acts on it, and the fork takes
Sidero Labs' away. The fork also puts its pre-terminate hook on every Machine.

A permit is right only for the provider that uses it, so anything but one clear answer is a *doubt*, and stops a run.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple

from guards.kube.access import Kind
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.adapter import Adapter, DeleteGate
from guards.kube.errors import Malformed
from guards.kube.fields import describe_object, get_str, get_str_list, require_str
from guards.kube.ports import Object

UNCLEAR_PROVIDER_HINT = "see docs/providers.md#which-talos-provider-runs"
_UNCLEAR = "its provider is unclear"


class Identity(NamedTuple):
    """The provider of a control plane."""

    adapter: Adapter  # it can read the object, also if there is a doubt
    doubt: str = ""  # why the object may belong to another provider, or to a release that is not known


def identify(control_plane: Object) -> Identity:
    """Return the adapter for a control plane of a supported kind and API version. Raises Malformed."""
    kind = require_str(control_plane, "kind")
    version = require_str(control_plane, "apiVersion").rpartition("/")[2]
    readers = registry.adapters_for_version(kind, version)
    if not readers:
        raise Malformed(f"{describe_object(control_plane)}: no adapter reads this kind at {version}")

    finalizers = get_str_list(control_plane, "metadata", "finalizers")
    providers = {adapter.finalizer: adapter for adapter in registry.adapters_for_kind(kind) if adapter.finalizer}
    seen = [adapter for finalizer, adapter in providers.items() if finalizer in finalizers]
    if len(seen) > 1:
        return Identity(readers[-1], f"{_UNCLEAR}: it has both of the finalizers {_describe(seen)}")
    if not seen:
        doubt = f"{_UNCLEAR}: it has neither of the finalizers {_describe(providers.values())}"
        return Identity(readers[-1], doubt if len(readers) > 1 else "")

    for reader in readers:
        if reader.provider == seen[0].provider:
            return Identity(reader)
    return Identity(readers[-1], seen[0].component.describe_unknown(f"with {kind} {version}"))


def find_control_plane(
    kind: str, name: str, list_in_namespace: Callable[[Kind], Iterable[Object]]
) -> tuple[Identity | None, Object]:
    """Return a control plane's provider and the object, at the newest API version that is served. Raises KubeError.

    The identity is None for an unsupported kind. An object that does not exist is empty, and its provider is in doubt.
    """

    def find_at(versioned: Kind) -> tuple[Identity, Object]:
        for control_plane in list_in_namespace(versioned):
            if get_str(control_plane, "metadata", "name") == name:
                return identify(control_plane), control_plane
        readers = registry.adapters_for_version(kind, versioned.versions[0])
        return Identity(readers[-1], f"{kind} {name} does not exist" if len(readers) > 1 else ""), {}

    kinds = registry.versioned_kinds(kind)
    return registry.request_first_served(kinds, find_at) if kinds else (None, {})


def find_foreign_hook(adapter: Adapter, annotation_keys_by_machine: Mapping[str, Iterable[str]]) -> str:
    """Return a doubt if a Machine has the pre-terminate hook of another provider of the adapter's kind, or else ""."""
    for other in registry.adapters_for_kind(adapter.kind.name):
        if other.provider == adapter.provider or not isinstance(other.gate, DeleteGate):
            continue
        if names := [name for name, keys in annotation_keys_by_machine.items() if other.gate.hook in keys]:
            return (
                f"{_UNCLEAR}: it appears to be {adapter.provider}, but {other.provider} has put the "
                f"annotation {other.gate.hook} on {', '.join(names)}"
            )
    return ""


def _describe(adapters: Iterable[Adapter]) -> str:
    return " and ".join(f"{adapter.finalizer} ({adapter.provider})" for adapter in adapters)

"""The supported control planes. To add one, list its adapter in ADAPTERS."""

from collections.abc import Callable, Iterable
from dataclasses import replace

from guards.kube.access import MACHINE_DEPLOYMENT, Kind
from guards.kube.capi.control_planes.adapter import Adapter
from guards.kube.capi.control_planes.kubeadm import KUBEADM, KUBEADM_V1BETA1
from guards.kube.capi.control_planes.talos import TALOS
from guards.kube.capi.control_planes.talos_0_6 import TALOS_0_6
from guards.kube.capi.control_planes.talos_community import TALOS_COMMUNITY, TALOS_COMMUNITY_V1BETA2
from guards.kube.errors import NotServed

ADAPTERS: tuple[Adapter, ...] = (TALOS_COMMUNITY_V1BETA2, TALOS_COMMUNITY, TALOS_0_6, TALOS, KUBEADM, KUBEADM_V1BETA1)
"""All supported adapters, with each kind's newest API version first."""
_EXPORTED_ADAPTERS = {adapter.provider: adapter for adapter in ADAPTERS if adapter.exported}

DEFAULT_PROVIDER = TALOS.provider
"""The provider whose manifests are generated and simulated if the config file names none."""
OTHER_PROVIDER = "other"
ANY_PROVIDER = "any"
"""The run parameter of a cluster whose config names no provider. Its Roles and its gate cover every supported one."""
PROVIDERS = tuple(dict.fromkeys([DEFAULT_PROVIDER, *_EXPORTED_ADAPTERS, OTHER_PROVIDER]))
"""The allowed values of `controlPlaneProvider` in the config file.

With `other`, the control-plane object is not read, and a run covers only the workers.
"""


def adapters_for_kind(kind: str) -> tuple[Adapter, ...]:
    """Return the adapters of a kind, newest API version first; none if it is unsupported."""
    return tuple(adapter for adapter in ADAPTERS if adapter.kind.name == kind)


def adapters_for_version(kind: str, version: str) -> tuple[Adapter, ...]:
    """Return the adapters of the providers that store a kind at this API version. `identity` chooses among them."""
    return tuple(adapter for adapter in adapters_for_kind(kind) if adapter.version == version)


def adapter_for_provider(provider: str) -> Adapter | None:
    """Return the adapter of a `controlPlaneProvider` at the API version that `export` uses; None for `other`."""
    return _EXPORTED_ADAPTERS.get(provider)


def covered_adapters(provider: str) -> tuple[Adapter, ...]:
    """Return `adapter_for_provider` of each provider that the run parameter `controlPlaneProvider` covers."""
    providers = PROVIDERS if provider == ANY_PROVIDER else (provider,)
    return tuple(filter(None, map(adapter_for_provider, providers)))


def versioned_kinds(kind: str) -> tuple[Kind, ...]:
    """Return a control-plane kind once for each supported API version, newest first."""
    return tuple(dict.fromkeys(adapter.kind for adapter in adapters_for_kind(kind)))


def _with_all_versions(kind: Kind) -> Kind:
    return replace(kind, versions=tuple(versioned.versions[0] for versioned in versioned_kinds(kind.name)))


KINDS: dict[str, Kind] = {adapter.kind.name: _with_all_versions(adapter.kind) for adapter in ADAPTERS}
"""The supported control-plane kinds by name, each with all its supported API versions.

Do not use these for API requests, because discovery could pick a version that only another provider in the same API
group serves. Use an adapter's `kind`.
"""

POOL_KINDS = KINDS | {MACHINE_DEPLOYMENT.name: MACHINE_DEPLOYMENT}
"""All pool kinds by name, as used in the `kind` of a guards.core.model.Pool."""


def pool_kind(kind: str, api_version: str) -> Kind:
    """Return the Kubernetes kind of a pool. A control plane's has only the API version at which it was read."""
    return replace(POOL_KINDS[kind], versions=(api_version,)) if api_version else POOL_KINDS[kind]


def unsupported_kind_message(kind: str) -> str:
    return f"{kind} is not a supported control plane (supported: {', '.join(KINDS)})"


def request_first_served[T](kinds: Iterable[Kind], request: Callable[[Kind], T]) -> T:
    """Call `request` with each of the `versioned_kinds` until the cluster serves that version. Return the result.

    Raises NotServed if the cluster serves none. API discovery is not used to pick the version: several providers share
    the API group, so the group may list a version in which this kind does not exist.
    """
    errors = []
    for kind in kinds:
        try:
            return request(kind)
        except NotServed as error:
            errors.append(str(error))
    raise NotServed("; ".join(dict.fromkeys(errors)))

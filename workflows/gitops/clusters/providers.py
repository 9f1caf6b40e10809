"""Tell from a repository which provider runs a control plane or reads a template.

Sidero Labs' providers and the community's forks both serve v1alpha3 and v1beta1, and a manifest has no finalizer that
tells them apart. The first of these that names one provider decides:

1. The organization from which the repository installs the provider.
2. `controlPlaneProvider`, in the config file or else in the exported WorkflowTemplate.
3. The manifest: an API version or a field that only one of them has.

Otherwise both remain possible, and a rule that holds for only one reports no error.
"""

from collections.abc import Iterable, Iterator

from guards.judge.talos.releases import COMMUNITY_OWNER, PROVIDER_IMAGE
from guards.kube.access import BOOTSTRAP_GROUP
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.talos import TALOS
from guards.kube.capi.control_planes.talos_community import TALOS_COMMUNITY
from guards.shared.releases import COMMUNITY_BOOTSTRAP, TALOS_BOOTSTRAP, Component
from workflows.gitops.appliers.model import Applier
from workflows.gitops.clusters.exempt import find_run_parameters
from workflows.gitops.clusters.pairs import find_cluster_name
from workflows.gitops.clusters.provider_inputs import Installation, list_installations
from workflows.gitops.edits.schema import find_fitting_providers
from workflows.gitops.edits.values import value_at
from workflows.gitops.objects import Object, adapters_of, may_be_same_namespace
from workflows.gitops.tree import Tree

_PROVIDER_BY_OWNER = {"siderolabs/": TALOS.provider, COMMUNITY_OWNER: TALOS_COMMUNITY.provider}
_BOOTSTRAP_COMPONENTS = {TALOS.provider: TALOS_BOOTSTRAP, TALOS_COMMUNITY.provider: COMMUNITY_BOOTSTRAP}


def find_providers(tree: Tree, applier: Applier, manifest: Object) -> tuple[str, ...]:
    """Return the providers that may reconcile a control plane or a template. Empty for any other object."""
    candidates = list_providers(manifest.kind)
    if len(candidates) < 2:
        return candidates
    return (
        find_installed_provider(tree, applier, is_bootstrap=manifest.group == BOOTSTRAP_GROUP)
        or _sole(name for name in _configured_providers(tree, applier, manifest) if name in candidates)
        or _sole(find_fitting_providers(manifest.kind, manifest.version, value_at(manifest.plain_data, "spec")))
        or candidates
    )


def list_providers(kind: str) -> tuple[str, ...]:
    """Return the providers that have a kind, the one with the oldest API version first."""
    return tuple(dict.fromkeys(adapter.provider for adapter in reversed(adapters_of(kind))))


def find_installed_provider(tree: Tree, applier: Applier, *, is_bootstrap: bool = False) -> tuple[str, ...]:
    """Return the Talos provider that the tree installs. Empty if it has none or both, or takes it from a mirror."""
    return _sole(
        provider
        for installation in list_talos_installations(tree, applier, is_bootstrap=is_bootstrap)
        for owner, provider in _PROVIDER_BY_OWNER.items()
        if owner in installation.source
    )


def list_talos_installations(tree: Tree, applier: Applier, *, is_bootstrap: bool = False) -> list[Installation]:
    """Return the objects that install a Talos provider. The forks keep the names of the original."""
    kind, image = ("BootstrapProvider", PROVIDER_IMAGE) if is_bootstrap else ("ControlPlaneProvider", TALOS.image)
    return list(list_installations(tree, applier, kind, TALOS.provider, image))


def find_unknown_releases(tree: Tree, applier: Applier, manifest: Object) -> Iterator[tuple[Object, str]]:
    """Yield each object that installs a too new release of a Talos object's provider, with the answer for it."""
    if TALOS.provider not in list_providers(manifest.kind):
        return
    is_bootstrap = manifest.group == BOOTSTRAP_GROUP
    for installer, _, version in list_talos_installations(tree, applier, is_bootstrap=is_bootstrap):
        providers = find_providers(tree, applier, manifest)
        components = [component_of(provider, is_bootstrap=is_bootstrap) for provider in providers]
        if version and all(component.is_newer(version) for component in components):
            yield installer, "; ".join(component.describe_unknown(version) for component in components)


def why_schema_is_unknown(tree: Tree, applier: Applier, manifest: Object) -> str:
    """Return the answer for a too new release, unless a known release of some provider may read the object."""
    is_bootstrap = manifest.group == BOOTSTRAP_GROUP
    answer = next((answer for _, answer in find_unknown_releases(tree, applier, manifest)), "")
    if not answer:
        return ""
    providers = find_installed_provider(tree, applier, is_bootstrap=is_bootstrap) or list_providers(manifest.kind)
    components = [component_of(provider, is_bootstrap=is_bootstrap) for provider in providers]
    versions = [version for _, _, version in list_talos_installations(tree, applier, is_bootstrap=is_bootstrap)]
    return answer if all(version and each.is_newer(version) for version in versions for each in components) else ""


def component_of(provider: str, *, is_bootstrap: bool = False) -> Component:
    return _BOOTSTRAP_COMPONENTS[provider] if is_bootstrap else registry.covered_adapters(provider)[0].component


def _configured_providers(tree: Tree, applier: Applier, manifest: Object) -> Iterator[str]:
    """Yield the `controlPlaneProvider` of the object's cluster. A template may serve any cluster of its namespace."""
    namespace = manifest.namespace or applier.default_namespace
    cluster = find_cluster_name(tree, (applier, manifest)) if manifest.is_pool else ""
    names = [cluster] if cluster else tree.cluster_entries
    entries = [entry for name in names for entry in tree.cluster_entries.get(name, [])]
    entries = [entry for entry in entries if may_be_same_namespace(entry.namespace, namespace)]
    for entry in entries:
        if setting := entry.find_setting("controlPlaneProvider"):
            yield setting.text()
    if cluster and not entries:
        yield find_run_parameters(tree, applier, namespace, cluster).get("controlPlaneProvider", "")


def _sole(providers: Iterable[str]) -> tuple[str, ...]:
    """Return the provider if all name the same one, and otherwise nothing."""
    distinct = tuple(set(providers))
    return distinct if len(distinct) == 1 else ()

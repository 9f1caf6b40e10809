"""The permissions that the probes of `preconditions` need."""

from collections.abc import Iterator

from guards.kube.access import BOOTSTRAP, Rule, pluralized
from workflows.site import Site
from workflows.site.clusters import Cluster

ROLE = "capi-rollout-preconditions"
_LIST = ("list",)


def rules(site: Site) -> dict[str, tuple[Rule, ...]]:
    """Return namespace -> rules."""
    found: dict[str, dict[Rule, None]] = {}
    for cluster in site.enforced if site.preconditions.probes else ():
        found.setdefault(cluster.namespace, {}).update(dict.fromkeys(_templates(site, cluster)))
    return {namespace: tuple(each) for namespace, each in found.items()}


def _templates(site: Site, cluster: Cluster) -> Iterator[Rule]:
    """Every probe starts from a pool's templates. With another control plane, the workers may still use kubeadm."""
    adapter = site.adapter_of(cluster)
    yield Rule(BOOTSTRAP, (adapter.bootstrap_template.plural if adapter else "kubeadmconfigtemplates",), _LIST)
    for each in cluster.infrastructure:
        kinds = (each.templates, *(["Metal3DataTemplate"] if each.machines == "Metal3Machine" else []))
        yield Rule(each.group, tuple(map(pluralized, kinds)), _LIST)

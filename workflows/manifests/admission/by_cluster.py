"""The CEL expressions of the gate's admission policy that differ between the clusters of a namespace.

All clusters of a namespace share one policy, but they can have different control-plane providers and exempt pools.
The expressions therefore test `variables.cluster`, the name of the cluster that a request belongs to.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from guards.shared.naming import UPDATE_IN_PROGRESS

MAX_LISTED_CLUSTERS = 20
"""The largest number of clusters for which the admission policy's CEL expressions list every cluster by name.

With more clusters, a condition that holds for most of them lists only the exceptions.
"""
_NOT_GATED = ""
"""Stands for the kind of a control plane that is not gated. It gives the prefix `/`, which no pool has."""


@dataclass(frozen=True, slots=True)
class GatedDelete:
    """The data that the admission policy needs to block one cluster's control-plane Machine deletions.

    It is used if the cluster's control-plane provider begins a machine's removal by deleting the Machine object.
    """

    cluster_name: str
    service_account: str
    """The provider's ServiceAccount, as NAMESPACE/NAME."""
    pre_terminate_annotation: str
    """The annotation of the provider's pre-terminate hook on a Machine."""
    remediates_itself: bool
    """Whether the provider also deletes the Machines that a MachineHealthCheck finds unhealthy."""

    def build_condition(self, cluster_selector: str) -> str:
        """Return a CEL expression that matches the provider's DELETE of a Machine in a rollout or a scale-down.

        `cluster_selector` is the CEL condition that selects the clusters with this provider.
        """
        clauses = [
            cluster_selector,
            f"request.userInfo.username == 'system:serviceaccount:{self.service_account.replace('/', ':')}'",
            # When the whole control plane is deleted, the provider first removes its pre-terminate hook.
            f"'{self.pre_terminate_annotation}' in oldObject.metadata.?annotations.orValue({{}})",
        ]
        if self.remediates_itself:  # a MachineHealthCheck needs no permit
            clauses.append("!variables.remediating")
        return "({})".format("\n  && ".join(clauses))


def provider_delete_condition(deletes: Iterable[GatedDelete], clusters: Sequence[str]) -> str:
    """Return a CEL expression that matches a gated DELETE in any cluster. Equal providers share one clause."""
    clusters_by_provider: dict[GatedDelete, list[str]] = {}
    for delete in deletes:
        provider = replace(delete, cluster_name="")  # without the cluster's name, equal providers compare equal
        clusters_by_provider.setdefault(provider, []).append(delete.cluster_name)

    clauses = [
        provider.build_condition(cluster_condition(names, clusters)) for provider, names in clusters_by_provider.items()
    ]
    return "\n|| ".join(clauses)


def cluster_condition(names: Collection[str], clusters: Sequence[str]) -> str:
    """Return a CEL expression that is true if the request's cluster is in `names`.

    `clusters` lists every cluster that the admission policy covers. If `names` is long and holds most of them, the
    expression instead excludes the remaining clusters, which is shorter.
    """
    if len(names) > max(MAX_LISTED_CLUSTERS, len(clusters) / 2):
        excluded = sorted(set(clusters) - set(names))
        return f"!({cluster_condition(excluded, clusters)})" if excluded else "true"
    return f"variables.cluster in {_format_cel_list(names)}"


def _format_cel_list(names: Iterable[str]) -> str:
    entries = ", ".join(f"'{name}'" for name in names)
    return f"[{entries}]"


def exempt_pools_clause(pools: Sequence[str]) -> str:
    """Return the clause that is appended to the variable `open` to admit every removal in the exempt pools.

    Each pool is given as CLUSTER/control-plane or CLUSTER/workers/NAME.
    """
    pool_list = _format_cel_list(pools)
    return f"""\
// Exempt pools are always open. Workers are held at their MachineSet, so a Machine stands for the control plane.
|| (request.kind.kind == 'Machine' ? ['control-plane']
  : variables.pools.map(pool, pool.replace('MachineDeployment/', 'workers/')))
  .exists(pool, (variables.cluster + '/' + pool) in {pool_list})"""


def in_place_update_condition(control_planes: Mapping[str, str], clusters: Sequence[str]) -> str:
    """Return a CEL expression that matches the start of an in-place update in one of the gated control planes.

    `control_planes` maps a cluster to the kind of its control plane. The expression looks that kind up in a CEL map. In
    a large fleet, the most common kind becomes the default of the lookup, which keeps the map short.
    """
    kinds = {cluster: control_planes.get(cluster, _NOT_GATED) for cluster in clusters}
    default_kind = _NOT_GATED
    if len(clusters) > MAX_LISTED_CLUSTERS:
        default_kind, _count = Counter(kinds.values()).most_common(1)[0]

    entries = ", ".join(f"'{cluster}': '{kind}/'" for cluster, kind in kinds.items() if kind != default_kind)
    owner_prefix = f"'{default_kind}/'"
    if entries:
        owner_prefix = f"{{{entries}}}[?variables.cluster].orValue({owner_prefix})"
    return f"""\
// A control-plane provider's first write of an in-place update. Workers are held at their MachineSet.
variables.pools.exists(pool, pool.startsWith({owner_prefix}))
&& object.metadata.?annotations[?'{UPDATE_IN_PROGRESS}'].hasValue()
&& !oldObject.metadata.?annotations[?'{UPDATE_IN_PROGRESS}'].hasValue()"""

"""Count the hosts on which the machines of each pool can run.

A total is not enough, because a pool's `hostSelector` can confine it to some of the hosts. Three control-plane machines
that select three hosts cannot lose one, however many worker hosts are free. A `HostDemand` pairs a set of hosts with
the pools that have no others, so that the caller can compare the two numbers.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from guards.core.wording import format_count, join_truncated
from guards.kube.access import CLUSTER
from guards.shared.labels import HOST_OPERATORS, meets_host_requirement
from workflows.verify.edits.values import has_placeholder
from workflows.verify.objects import MACHINE_KIND_BY_HOST, Object, may_be_same_namespace
from workflows.verify.rules import topology
from workflows.verify.rules.references import (
    NO_WORKER_CLASS,
    TEMPLATE_SPEC_PATH,
    TemplateReference,
    class_template_refs,
    list_references,
)
from workflows.verify.rules.removed_objects import is_same_cluster
from workflows.verify.tree import AppliedObject, Tree

_MAX_REPLICA_DIGITS = 9
"""More digits than any real pool needs. The rest is cut off, because `int` rejects a very long number."""


class PoolDemand(NamedTuple):
    """A control plane or a worker pool, with its number of machines and its infrastructure template."""

    name: str
    machine_count: int
    infrastructure_template: Object | None

    def can_use_host(self, host: Object) -> bool:
        """Return whether the template's `hostSelector` matches the host. An unknown template or operator matches."""
        if not self.infrastructure_template:
            return True
        selector = self.infrastructure_template.root.at(*TEMPLATE_SPEC_PATH, "hostSelector")
        if selector is None:
            return True

        requirements = [(key, "in", [value]) for key, value in selector.entries("matchLabels").items()]
        for entry in selector.items("matchExpressions"):
            requirements.append((entry.text("key"), entry.text("operator").lower(), entry.items("values")))

        labels = host.root.entries("metadata", "labels")
        for key, operator, yaml_values in requirements:
            label = labels[key].text() if key in labels else None
            values = tuple(value.text() for value in yaml_values)
            if operator in ("gt", "lt") and any(map(has_placeholder, (label, *values))):
                continue  # a placeholder such as ${RACK} may stand for any number
            if operator in HOST_OPERATORS and not meets_host_requirement(label, operator, values):
                return False
        return True


class HostDemand(NamedTuple):
    """Some pools, and the only hosts on which their machines can run."""

    pools: list[PoolDemand]
    host_names: set[str]

    @property
    def machine_count(self) -> int:
        return sum(pool.machine_count for pool in self.pools)

    def __str__(self) -> str:
        pool_names = dict.fromkeys(pool.name for pool in self.pools)
        return f"the {format_count(self.machine_count, 'machine')} of {join_truncated(pool_names)}"


def find_pools_and_hosts(tree: Tree, applied_host: AppliedObject) -> tuple[list[PoolDemand], list[Object]]:
    """Return the pools that compete for the given host, and all hosts of the same kind and namespace."""
    applier, host = applied_host
    is_cluster_scoped = host.kind == "Server"  # Sidero's kind of host
    namespace = host.namespace or applier.default_namespace

    pools = []
    hosts = []
    for other_applier, manifest in tree.applied_objects:
        # Only objects that are deployed to the same management cluster can compete for the host.
        if not other_applier.is_deployed or not is_same_cluster(applier, other_applier):
            continue
        other_namespace = manifest.namespace or other_applier.default_namespace
        if is_cluster_scoped or may_be_same_namespace(other_namespace, namespace):
            machine_kind = MACHINE_KIND_BY_HOST[host.group, host.kind]
            pools += [pool for pool in _find_pools(tree, (other_applier, manifest), machine_kind) if pool.machine_count]
            if (manifest.group, manifest.kind) == (host.group, host.kind):
                hosts.append(manifest)
    return pools, hosts


def compute_demands(pools: Sequence[PoolDemand], hosts: Sequence[Object]) -> Iterator[HostDemand]:
    """Yield the demand on the hosts that each pool selects, and then on all hosts.

    For example, if pool A selects the hosts 1 to 4 and pool B only 1 and 2, then A's four hosts must hold the machines
    of both pools, and B's two hosts those of B.
    """
    selections = [_select_hosts(pool, hosts) for pool in pools]
    for host_names in selections:
        confined_pools = []
        for pool, selection in zip(pools, selections, strict=True):
            if _is_confined_to(selection, host_names):
                confined_pools.append(pool)
        yield HostDemand(confined_pools, host_names)
    yield HostDemand(list(pools), {host.name for host in hosts})


def _select_hosts(pool: PoolDemand, hosts: Sequence[Object]) -> set[str]:
    return {host.name for host in hosts if pool.can_use_host(host)}


def _is_confined_to(selection: set[str], host_names: set[str]) -> bool:
    """Return whether a pool that selects the hosts in `selection` has to fit on `host_names`."""
    if host_names and not selection:
        # The pool selects no host in git. Its hosts may be labelled elsewhere, and need not be these.
        return False
    return selection.issubset(host_names)


def _find_pools(tree: Tree, applied: AppliedObject, machine_kind: str) -> Iterator[PoolDemand]:
    """Yield the object's pools whose infrastructure machines are of `machine_kind`, such as Metal3Machine."""
    applier, manifest = applied
    for reference, replicas in _list_references_with_replicas(tree, applied):
        if reference.kind.removesuffix("Template") == machine_kind:
            template = topology.find_referenced_object(tree, applier, reference)
            yield PoolDemand(manifest.name, _parse_replicas(replicas), template)


def _list_references_with_replicas(tree: Tree, applied: AppliedObject) -> Iterator[tuple[TemplateReference, str]]:
    """Yield the references of the object's pools, each with the text of its pool's `replicas`."""
    applier, manifest = applied
    cluster_class = None
    if manifest.is_kind(CLUSTER):
        cluster_class = topology.find_cluster_class(tree, applier, manifest)

    # The ClusterClass names the templates, by (worker class, role), and the Cluster has the sizes.
    if cluster_class:
        references = class_template_refs(cluster_class)
        if reference := references.get((NO_WORKER_CLASS, "machineInfrastructure")):
            yield reference, manifest.root.text(*topology.TOPOLOGY_PATH, "controlPlane", "replicas")
        for pool in topology.list_worker_pools(manifest):
            if reference := references.get((pool.text("class"), "infrastructure")):
                yield reference, pool.text("replicas")
    elif manifest.is_kind(CLUSTER) or manifest.is_pool or manifest.is_machine_kind:
        for reference in list_references(manifest):
            yield reference, manifest.root.text("spec", "replicas")


def _parse_replicas(text: str) -> int:
    """Return a pool's size. If `replicas` is absent or a placeholder, assume Cluster API's default of one."""
    if not text.isdecimal():
        return 1
    return int(text[:_MAX_REPLICA_DIGITS])

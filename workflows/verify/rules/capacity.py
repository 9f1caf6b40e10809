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
from workflows.verify.rules.losses import is_same_cluster
from workflows.verify.rules.references import TEMPLATE_SPEC_PATH, class_template_refs, list_references
from workflows.verify.tree import AppliedObject, Tree


class PoolNeed(NamedTuple):
    """A control plane or a worker pool, with its number of machines and its infrastructure template."""

    name: str
    size: int
    template: Object | None

    def can_use_host(self, host: Object) -> bool:
        """Return whether the template's `hostSelector` matches the host. An unknown template or operator matches."""
        selector = self.template.root.at(*TEMPLATE_SPEC_PATH, "hostSelector") if self.template else None
        if selector is None:
            return True

        requirements = [(key, "in", [node]) for key, node in selector.entries("matchLabels").items()]
        for entry in selector.items("matchExpressions"):
            requirements.append((entry.text("key"), entry.text("operator").lower(), entry.items("values")))

        labels = host.root.entries("metadata", "labels")
        for key, operator, nodes in requirements:
            label = labels[key].text() if key in labels else None
            values = tuple(node.text() for node in nodes)
            if operator in ("gt", "lt") and any(map(has_placeholder, (label, *values))):
                continue  # a variable may stand for any number
            if operator in HOST_OPERATORS and not meets_host_requirement(label, operator, values):
                return False
        return True


class HostDemand(NamedTuple):
    """Some pools, and the only hosts on which their machines can run."""

    pools: list[PoolNeed]
    hosts: set[str]

    @property
    def machine_count(self) -> int:
        return sum(pool.size for pool in self.pools)

    def __str__(self) -> str:
        pool_names = dict.fromkeys(pool.name for pool in self.pools)
        return f"the {format_count(self.machine_count, 'machine')} of {join_truncated(pool_names)}"


def find_pools_and_hosts(tree: Tree, applied: AppliedObject) -> tuple[list[PoolNeed], list[Object]]:
    """Return the pools that compete for the given host, and all hosts of the same kind and namespace."""
    applier, host = applied
    is_cluster_scoped = host.kind == "Server"
    namespace = host.namespace or applier.namespace

    pools = []
    hosts = []
    for owner, item in tree.applied_objects:
        if not owner.is_deployed or not is_same_cluster(applier, owner):
            continue
        if is_cluster_scoped or may_be_same_namespace(item.namespace or owner.namespace, namespace):
            machine_kind = MACHINE_KIND_BY_HOST[host.group, host.kind]
            pools += [pool for pool in _find_pools(tree, (owner, item), machine_kind) if pool.size]
            if (item.group, item.kind) == (host.group, host.kind):
                hosts.append(item)
    return pools, hosts


def compute_demands(pools: Sequence[PoolNeed], hosts: Sequence[Object]) -> Iterator[HostDemand]:
    """Yield the demand on the hosts that each pool selects, and then on all hosts.

    For example, if pool A selects the hosts 1 to 4 and pool B only 1 and 2, then A's four hosts must hold the machines
    of both pools, and B's two hosts those of B.
    """
    selections = []
    for pool in pools:
        selections.append({host.name for host in hosts if pool.can_use_host(host)})

    for names in selections:
        confined = []
        for pool, selection in zip(pools, selections, strict=True):
            # A pool that selects no host of the tree may have hosts that are labelled elsewhere.
            if selection <= names and (selection or not names):
                confined.append(pool)
        yield HostDemand(confined, names)
    yield HostDemand(list(pools), {host.name for host in hosts})


def _find_pools(tree: Tree, applied: AppliedObject, machine_kind: str) -> Iterator[PoolNeed]:
    """Yield each pool that the object defines on hosts for `machine_kind`."""
    applier, item = applied
    if item.is_a(CLUSTER) and (cluster_class := topology.find_cluster_class(tree, applier, item)):
        # A ClusterClass keys its templates by (worker class, role). For the control plane, the class is empty.
        control_plane_size = item.root.text(*topology.TOPOLOGY_PATH, "controlPlane", "replicas")
        sizes = [(("", "machineInfrastructure"), control_plane_size)]
        for pool in topology.list_worker_pools(item):
            sizes.append(((pool.text("class"), "infrastructure"), pool.text("replicas")))

        templates = class_template_refs(cluster_class)
        references = [(templates[role], size) for role, size in sizes if role in templates]
    elif item.is_a(CLUSTER) or item.is_pool or item.is_machine_kind:
        references = [(reference, item.root.text("spec", "replicas")) for reference in list_references(item)]
    else:
        return

    for reference, size in references:
        if reference.kind.removesuffix("Template") == machine_kind:
            # Nine digits are enough, and `int` rejects a very long number.
            replicas = int(size[:9]) if size.isdecimal() else 1
            yield PoolNeed(item.name, replicas, template=topology.find_target(tree, applier, reference))

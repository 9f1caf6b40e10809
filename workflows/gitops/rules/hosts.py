"""Detect a commit that removes or powers off a host that is in use, or relabels one that a pool needs.

A host is the object for a physical server, such as a BareMetalHost. If it is removed, its Node is not drained first.
`protect` rejects that deletion, but the sync then keeps failing, and nothing rejects a power-off.

The severity depends on what happens to the live object:

- `DELETED`: it is pruned. This is an error if there is evidence of use, and else a warning. A host that is powered off
  gets the same outcome, because its machine is lost just the same.
- `ON_REQUEST`: it is pruned once a person asks Argo CD to. This is a warning.
- `KEPT`: it leaves git, but stays in the cluster. This is a warning too.

Git rarely shows which hosts have a machine, so that is also inferred by counting: if the other hosts are too few for
the pools, a removed host must be in use. A total is not enough, because a pool's `hostSelector` can confine it to some
of the hosts. Three control-plane machines that select three hosts cannot lose one, however many worker hosts are free.
A `HostDemand` therefore pairs a set of hosts with the pools that have no others.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from guards.core.wording.phrases import format_count, join_truncated
from guards.kube.access import CLUSTER
from guards.shared.groups import group_pairs
from guards.shared.labels import HOST_OPERATORS, meets_host_requirement
from workflows.gitops.appliers.model import Applier
from workflows.gitops.appliers.pruning import PruneOutcome, predict_pruning
from workflows.gitops.clusters import topology
from workflows.gitops.clusters.comparison import git_diff_command, pair_with_base_objects
from workflows.gitops.clusters.references import (
    NO_WORKER_CLASS,
    TEMPLATE_SPEC_PATH,
    TemplateReference,
    class_template_refs,
    list_references,
)
from workflows.gitops.edits.values import has_placeholder
from workflows.gitops.findings import VerifyFinding, make_error, make_warning
from workflows.gitops.objects import MACHINE_KIND_BY_HOST, Object, may_be_same_namespace
from workflows.gitops.rules.pruned import PRUNING_UNKNOWN_CLAUSE, find_removed_objects, is_same_cluster
from workflows.gitops.rules.teardown import RULE
from workflows.gitops.tree import AppliedObject, Tree

_IN_USE_FIELDS = ("consumerRef", "image", "customDeploy", "externallyProvisioned")
"""The fields of a host's spec that show that something runs on it. Mostly a controller sets them, outside git."""

_MAX_REPLICA_DIGITS = 9
"""More digits than any real pool needs. The rest is cut off, because `int` rejects a very long number."""


@dataclass(frozen=True, slots=True)
class HostLoss:
    """Hosts of one kind and namespace that a commit removes, or powers off, in the same way."""

    hosts: tuple[Object, ...]  # the manifests of the hosts before the commit
    cause: str  # what happens to the hosts, such as "powered off" or "pruned by Application metal"
    prune_outcome: PruneOutcome
    evidence_of_use: str  # a sentence that shows that one of the hosts has a machine; empty if git does not show it


def check_host_changes(tree: Tree, before: Tree, since: str) -> Iterator[VerifyFinding]:
    """Yield findings for the hosts that the change removes, powers off or relabels."""
    for loss in find_host_losses(tree, before):
        yield report_host_loss(loss, since)
    yield from _relabelling_warnings(tree, before, since)


def report_host_loss(loss: HostLoss, since: str) -> VerifyFinding:
    """Return an error if a machine is lost without anyone's further action, and else a warning."""
    first_host = loss.hosts[0]
    subject = f"{first_host.kind} {join_truncated(host.name for host in loss.hosts)}"
    text = f"{subject}: {loss.cause}"
    if loss.prune_outcome is not PruneOutcome.KEPT:
        evidence = loss.evidence_of_use or "This tree does not show which hosts are in use"
        text += f". {evidence}, and no drain or permit comes first."
        text += " Scale the pool down in an earlier commit, and take only a host that has become free"

    loses_machine = loss.prune_outcome is PruneOutcome.DELETED and bool(loss.evidence_of_use)
    report = make_error if loses_machine else make_warning
    return report(RULE, subject, first_host.place(), text, next=git_diff_command(since, first_host.place()))


class _LostHost(NamedTuple):
    applier: Applier
    host: Object
    cause: str
    outcome: PruneOutcome


def find_host_losses(tree: Tree, before: Tree) -> list[HostLoss]:
    """Return the hosts that the change removes or powers off, grouped by kind, namespace and cause."""
    # An inventory is the hosts of one kind in one namespace of one management cluster.
    lost_by_inventory: dict[tuple[str, ...], list[_LostHost]] = {}
    for lost in (*_removed_hosts(tree, before), *_powered_off_hosts(tree, before)):
        group, kind, namespace, _ = lost.applier.object_key(lost.host)
        inventory_key = lost.applier.destination_cluster_id, group, kind, namespace
        lost_by_inventory.setdefault(inventory_key, []).append(lost)

    losses = []
    for lost_in_inventory in lost_by_inventory.values():
        # Removed and powered-off hosts are counted together, because the same pools lose both.
        unavailable = [(lost.applier, lost.host) for lost in lost_in_inventory if lost.outcome is not PruneOutcome.KEPT]
        evidence = _find_evidence_of_use(before, unavailable)
        by_cause = group_pairs(((lost.cause, lost.outcome), lost.host) for lost in lost_in_inventory)
        for (cause, outcome), lost_hosts in by_cause.items():
            losses.append(HostLoss(tuple(lost_hosts), cause, outcome, evidence))
    return losses


def _removed_hosts(tree: Tree, before: Tree) -> Iterator[_LostHost]:
    for applier, host, new_applier_manifest in find_removed_objects(tree, before, lambda item: item.is_host):
        outcome = predict_pruning(host, applier.manifest, new_applier_manifest)
        if outcome is PruneOutcome.KEPT:
            cause = "no longer applied, but not pruned either"
        elif outcome is PruneOutcome.ON_REQUEST:
            cause = f"deleted by the next sync of {applier.display_name} with pruning"
        elif applier.manifest:
            cause = f"pruned by {applier.display_name}"
        else:
            cause = f"no longer applied, and deleted if it is pruned, {PRUNING_UNKNOWN_CLAUSE}"
        yield _LostHost(applier, host, cause, outcome)


def _powered_off_hosts(tree: Tree, before: Tree) -> Iterator[_LostHost]:
    for (_, host), (applier, old_host) in pair_with_base_objects(tree, before):
        # An absent `online` means false.
        is_off = host.is_host and host.root.text("spec", "online") in ("", "False")
        if is_off and old_host.root.text("spec", "online") == "True":
            # Nothing is pruned, but the pools lose the host as surely as if it were deleted.
            yield _LostHost(applier, old_host, "powered off", PruneOutcome.DELETED)


def _find_evidence_of_use(before: Tree, lost_hosts: list[AppliedObject]) -> str:
    """Return how the earlier commit shows that one of these hosts, which are of one kind, has a machine.

    A host's own fields or a template's `serverRef` can show it directly. Otherwise the hosts are counted for each
    *demand*: a set of hosts, with the pools that can run nowhere else. The result is empty if there is no evidence.
    """
    if not lost_hosts:
        return ""

    pools, all_hosts = _find_pools_and_hosts(before, lost_hosts[0])
    pinned_names = set()  # the hosts that a template names directly
    for pool in pools:
        if pool.infrastructure_template:
            pinned_names.add(pool.infrastructure_template.root.text(*TEMPLATE_SPEC_PATH, "serverRef", "name"))
    for _, host in lost_hosts:
        if host.name in pinned_names or _is_marked_in_use(host):
            return f"{host.name} is in use"

    for demand in _compute_demands(pools, all_hosts):
        remaining = demand.host_names - {host.name for _, host in lost_hosts}
        loses_hosts = remaining != demand.host_names
        if loses_hosts and len(remaining) < demand.machine_count:
            return f"The other existing hosts can hold {len(remaining)} of {demand}"
    return ""


def _is_marked_in_use(host: Object) -> bool:
    return any(host.root.text("spec", key) == "True" or host.root.entries("spec", key) for key in _IN_USE_FIELDS)


def _relabelling_warnings(tree: Tree, before: Tree, since: str) -> Iterator[VerifyFinding]:
    """Warn about each host whose new labels leave a pool with too few hosts.

    This is no error, because a running machine keeps its host. Only its successor may find none.
    """
    for applied_host, (_, old_host) in pair_with_base_objects(tree, before):
        _, host = applied_host
        if not host.is_host or _labels(host) == _labels(old_host):
            continue

        pools, hosts = _find_pools_and_hosts(tree, applied_host)
        for demand in _compute_demands(pools, hosts):
            if host.name in demand.host_names:
                continue
            has_left_pool = any(pool.can_use_host(old_host) for pool in demand.pools)
            if has_left_pool and len(demand.host_names) < demand.machine_count:
                text = (
                    f"its new labels leave {format_count(len(demand.host_names), 'host')} for {demand}. "
                    "No machine is removed, but a successor may find no host. "
                    "Keep the labels, or give them to another host"
                )
                command = git_diff_command(since, host.place())
                yield make_warning(RULE, host, host.place("metadata", "labels"), text, next=command)
                break


def _labels(host: Object) -> dict[str, str]:
    return {key: node.text() for key, node in host.root.entries("metadata", "labels").items()}


class PoolDemand(NamedTuple):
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


def _find_pools_and_hosts(tree: Tree, applied_host: AppliedObject) -> tuple[list[PoolDemand], list[Object]]:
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


def _compute_demands(pools: Sequence[PoolDemand], hosts: Sequence[Object]) -> Iterator[HostDemand]:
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

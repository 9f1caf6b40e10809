"""Detect a commit that removes or powers off a host that is in use, or relabels one that a pool needs.

A host is the object for a physical server, such as a BareMetalHost. If it is removed, its Node is not drained first,
and the gate cannot stop it.

Git rarely shows which hosts have a machine, so that is also inferred by counting: if the other hosts are too few for
the pools, a removed host must be in use.

For example, git has three hosts and a control plane of three machines, and a commit deletes one host.
`find_host_losses` finds that host by comparing `tree` with `before`, the tree of the commit `since`. Its *evidence of
use* is that two hosts cannot hold three machines. `report_host_loss` then goes by what happens to the live object:

- `DELETED`: it is pruned. This is an error if there is evidence of use, and else a warning. A host that is powered off
  gets the same outcome, because its machine is lost just the same.
- `ON_REQUEST`: it is pruned once a person asks Argo CD to. This is a warning.
- `KEPT`: it leaves git, but stays in the cluster. This is a warning too.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

from guards.core.wording import format_count, join_truncated
from workflows.verify.appliers.model import Applier
from workflows.verify.appliers.pruning import PruneOutcome, predict_pruning
from workflows.verify.findings import VerifyFinding, make_error, make_warning
from workflows.verify.objects import Object, group_pairs
from workflows.verify.rules.capacity import compute_demands, find_pools_and_hosts
from workflows.verify.rules.changes import git_diff_command, pair_with_base_objects
from workflows.verify.rules.pruned import PRUNING_UNKNOWN_CLAUSE
from workflows.verify.rules.references import TEMPLATE_SPEC_PATH
from workflows.verify.rules.removed_objects import find_removed_objects
from workflows.verify.rules.teardown import RULE
from workflows.verify.tree import AppliedObject, Tree

_IN_USE_FIELDS = ("consumerRef", "image", "customDeploy", "externallyProvisioned")
"""The fields of a host's spec that show that something runs on it. Mostly a controller sets them, outside git."""


@dataclass(frozen=True, slots=True)
class HostLoss:
    """Hosts of one kind and namespace that a commit removes, or powers off, in the same way."""

    hosts: tuple[Object, ...]
    """The manifests of the hosts before the commit."""
    cause: str
    """What happens to the hosts, such as "powered off" or "pruned by Application metal"."""
    prune_outcome: PruneOutcome
    evidence_of_use: str
    """A sentence that shows that one of the hosts has a machine. Empty if the repository does not show it."""


class _LostHost(NamedTuple):
    """One host of a `HostLoss`, with what applied it."""

    applier: Applier
    host: Object
    cause: str
    outcome: PruneOutcome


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


def find_host_losses(tree: Tree, before: Tree) -> list[HostLoss]:
    """Return the hosts that the change removes or powers off, grouped by kind, namespace and cause."""
    inventories: dict[tuple[str, ...], list[_LostHost]] = {}
    for lost in (*_removed_hosts(tree, before), *_powered_off_hosts(tree, before)):
        group, kind, namespace, _ = lost.applier.object_key(lost.host)
        inventories.setdefault((lost.applier.destination_cluster_id, group, kind, namespace), []).append(lost)

    losses = []
    for inventory in inventories.values():
        # Removed and powered-off hosts are counted together, because the same pools lose both.
        unavailable = [(lost.applier, lost.host) for lost in inventory if lost.outcome is not PruneOutcome.KEPT]
        evidence = _find_evidence_of_use(before, unavailable)
        by_cause = group_pairs(((lost.cause, lost.outcome), lost.host) for lost in inventory)
        for (cause, outcome), lost_hosts in by_cause.items():
            losses.append(HostLoss(tuple(lost_hosts), cause, outcome, evidence))
    return losses


def _removed_hosts(tree: Tree, before: Tree) -> Iterator[_LostHost]:
    for applier, host, new_manifest in find_removed_objects(tree, before, lambda item: item.is_host):
        outcome = predict_pruning(host, applier.manifest, new_manifest)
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
        is_off = host.is_host and host.root.text("spec", "online") in ("", "False")
        if is_off and old_host.root.text("spec", "online") == "True":
            yield _LostHost(applier, old_host, "powered off", PruneOutcome.DELETED)


def _find_evidence_of_use(before: Tree, lost_hosts: list[AppliedObject]) -> str:
    """Return how the earlier commit shows that one of these hosts, which are of one kind, has a machine.

    A host's own fields or a template's `serverRef` can show it directly. Otherwise the hosts are counted for each
    *demand*: a set of hosts, with the pools that can run nowhere else. The result is empty if there is no evidence.
    """
    if not lost_hosts:
        return ""

    pools, all_hosts = find_pools_and_hosts(before, lost_hosts[0])
    templates = [pool.infrastructure_template for pool in pools if pool.infrastructure_template]
    pinned_names = {template.root.text(*TEMPLATE_SPEC_PATH, "serverRef", "name") for template in templates}
    for _, host in lost_hosts:
        if host.name in pinned_names or _is_marked_in_use(host):
            return f"{host.name} is in use"

    for demand in compute_demands(pools, all_hosts):
        remaining = demand.host_names - {host.name for _, host in lost_hosts}
        if remaining != demand.host_names and len(remaining) < demand.machine_count:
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

        pools, hosts = find_pools_and_hosts(tree, applied_host)
        for demand in compute_demands(pools, hosts):
            has_left_pool = host.name not in demand.host_names and any(
                pool.can_use_host(old_host) for pool in demand.pools
            )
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

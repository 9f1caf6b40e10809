"""Find the bare-metal hosts that a commit removes or powers off, and any evidence that they are in use.

Git rarely shows which hosts have a machine, so that is also inferred by counting: if the other hosts are too few for
the pools, a removed host must be in use.

`before` is the repository before the commit, and `tree` is the repository after it.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

from workflows.verify.appliers.model import Applier
from workflows.verify.appliers.pruning import PruneOutcome, predict_pruning
from workflows.verify.objects import Object, group_pairs
from workflows.verify.rules.capacity import compute_demands, find_pools_and_hosts
from workflows.verify.rules.changes import pair_with_base_objects
from workflows.verify.rules.pruned import PRUNING_UNKNOWN_CLAUSE
from workflows.verify.rules.references import TEMPLATE_SPEC_PATH
from workflows.verify.rules.removed_objects import find_removed_objects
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

    pools, all_hosts = find_pools_and_hosts(before, lost_hosts[0])
    templates = [pool.infrastructure_template for pool in pools if pool.infrastructure_template]
    pinned_names = {template.root.text(*TEMPLATE_SPEC_PATH, "serverRef", "name") for template in templates}
    for _, host in lost_hosts:
        if host.name in pinned_names or _is_marked_in_use(host):
            return f"{host.name} is in use"

    for demand in compute_demands(pools, all_hosts):
        remaining = demand.host_names - {host.name for _, host in lost_hosts}
        loses_hosts = remaining != demand.host_names
        if loses_hosts and len(remaining) < demand.machine_count:
            return f"The other existing hosts can hold {len(remaining)} of {demand}"
    return ""


def _is_marked_in_use(host: Object) -> bool:
    """Return whether one of `_IN_USE_FIELDS` is true or a non-empty mapping."""
    return any(host.root.text("spec", key) == "True" or host.root.entries("spec", key) for key in _IN_USE_FIELDS)

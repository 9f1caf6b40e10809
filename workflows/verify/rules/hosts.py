"""Detect a commit that removes or powers off a host that is in use, or ends the reservation of a pool's hosts.

A host is the object for a physical server, such as a BareMetalHost. If it is removed, its Node is not drained first,
and the gate cannot stop it.

Git rarely shows which hosts have a machine, so that is also inferred by counting: if the other hosts are too few for
the pools, a removed host must be in use.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

from guards.core.wording import few, plural
from workflows.verify.appliers.model import Applier
from workflows.verify.appliers.pruning import MARKS, Fate, fate
from workflows.verify.edits.effect import Effect
from workflows.verify.findings import Finding, finding, warning
from workflows.verify.objects import Object, grouped
from workflows.verify.rules.capacity import around, demands
from workflows.verify.rules.changes import both, diff
from workflows.verify.rules.losses import released
from workflows.verify.rules.pruned import UNKNOWN
from workflows.verify.rules.references import TEMPLATE, referred
from workflows.verify.rules.teardown import RULE
from workflows.verify.tree import Applied, Tree

_IN_USE_FIELDS = ("consumerRef", "image", "customDeploy", "externallyProvisioned")
"""The fields of a host's spec that show that something runs on it. Mostly a controller sets them, outside git."""


@dataclass(frozen=True, slots=True)
class Loss:
    """Hosts of one kind and namespace that a commit removes, or powers off, in the same way."""

    hosts: tuple[Object, ...]
    """The manifests of the hosts before the commit."""
    how: str
    """What happens to the hosts, such as "powered off" or "pruned by Application metal"."""
    fate: Fate
    use: str
    """A sentence that shows that one of the hosts has a machine. Empty if the repository does not show it."""


class _LostHost(NamedTuple):
    """One host of a `Loss`, with what applied it."""

    applier: Applier
    host: Object
    how: str
    fate: Fate


def hosts(tree: Tree, before: Tree, since: str) -> Iterator[Finding]:
    """Yield findings for the hosts that the change removes, powers off or relabels."""
    for loss in losses(tree, before):
        yield reported(loss, since)
    yield from _relabelling_warnings(tree, before, since)


def reported(loss: Loss, since: str) -> Finding:
    """Return an error if a machine is lost without anyone's further action, and else a warning."""
    first = loss.hosts[0]
    subject = f"{first.kind} {few(host.name for host in loss.hosts)}"
    text = f"{subject}: {loss.how}"
    if loss.fate is not Fate.KEPT:
        text += f". {loss.use or 'This tree does not show which hosts are in use'}, and no drain or permit comes first."
        text += " Scale the pool down in an earlier commit, and take only a host that has become free"

    report = finding if loss.fate is Fate.DELETED and loss.use else warning
    return report(RULE, subject, first.place(), text, next=diff(since, first.place()))


def losses(tree: Tree, before: Tree) -> list[Loss]:
    """Return the hosts that the change removes or powers off, grouped by kind, namespace and cause."""
    inventories: dict[tuple[str, ...], list[_LostHost]] = {}
    for lost in (*_removed_hosts(tree, before), *_powered_off_hosts(tree, before)):
        group, kind, namespace, _ = lost.applier.key(lost.host)
        inventories.setdefault((lost.applier.realm, group, kind, namespace), []).append(lost)

    result = []
    for inventory in inventories.values():
        # Removed and powered-off hosts are counted together, because the same pools lose both.
        unavailable = [(lost.applier, lost.host) for lost in inventory if lost.fate is not Fate.KEPT]
        evidence = _find_evidence_of_use(before, unavailable)
        by_cause = grouped(((lost.how, lost.fate), lost.host) for lost in inventory)
        for (cause, outcome), lost_hosts in by_cause.items():
            result.append(Loss(tuple(lost_hosts), cause, outcome, evidence))
    return result


def _removed_hosts(tree: Tree, before: Tree) -> Iterator[_LostHost]:
    for applier, host, new_manifest in released(tree, before, lambda item: item.is_host):
        outcome = fate(host, applier.by, new_manifest)
        if outcome is Fate.KEPT:
            cause = "no longer applied, but not pruned either"
        elif outcome is Fate.ON_REQUEST:
            cause = f"deleted by the next sync of {applier.label} with pruning"
        elif applier.by:
            cause = f"pruned by {applier.label}"
        else:
            cause = f"no longer applied, and deleted if it is pruned, {UNKNOWN}"
        yield _LostHost(applier, host, cause, outcome)


def _powered_off_hosts(tree: Tree, before: Tree) -> Iterator[_LostHost]:
    for (_, host), (applier, old) in both(tree, before):
        is_off = host.is_host and host.root.text("spec", "online") in ("", "False")
        if is_off and old.root.text("spec", "online") == "True":
            yield _LostHost(applier, old, "powered off", Fate.DELETED)


def _find_evidence_of_use(before: Tree, lost: list[Applied]) -> str:
    """Return how the earlier commit shows that one of these hosts, which are of one kind, has a machine."""
    if not lost:
        return ""

    pools, existing = around(before, lost[0])
    pinned = {pool.template.root.text(*TEMPLATE, "serverRef", "name") for pool in pools if pool.template}
    for _, host in lost:
        if host.name in pinned or _is_marked_in_use(host):
            return f"{host.name} is in use"

    for demand in demands(pools, existing):
        remaining = demand.hosts - {host.name for _, host in lost}
        if remaining != demand.hosts and len(remaining) < demand.machines:
            return f"The other existing hosts can hold {len(remaining)} of {demand}"
    return ""


def _is_marked_in_use(host: Object) -> bool:
    return any(host.root.text("spec", key) == "True" or host.root.entries("spec", key) for key in _IN_USE_FIELDS)


def _relabelling_warnings(tree: Tree, before: Tree, since: str) -> Iterator[Finding]:
    """Warn about each host whose new labels leave a pool with too few hosts.

    This is no error, because a running machine keeps its host. Only its successor may find none.
    """
    for current, (_, old) in both(tree, before):
        host = current[1]
        if not host.is_host or _labels(host) == _labels(old):
            continue

        for demand in demands(*around(tree, current)):
            has_left_pool = host.name not in demand.hosts and any(pool.selects(old) for pool in demand.pools)
            if has_left_pool and len(demand.hosts) < demand.machines:
                text = (
                    f"its new labels leave {plural(len(demand.hosts), 'host')} for {demand}. No machine is removed, "
                    "but a successor may find no host. Keep the labels, or give them to another host"
                )
                yield warning(RULE, host, host.place("metadata", "labels"), text, next=diff(since, host.place()))
                break


def _labels(host: Object) -> dict[str, str]:
    return {key: node.text() for key, node in host.root.entries("metadata", "labels").items()}


def node_reuse(tree: Tree, before: Tree, since: str) -> Iterator[Finding]:
    """Yield a warning for each template with `nodeReuse` that is pruned while its machines are being replaced.

    Metal3 reads that field from a machine's own template when it releases the host.
    """
    pools_by_template: dict[int, list[str]] = {}
    for pair in both(tree, before):
        if pair.paths(Effect.REPLACES, Effect.MAY_REPLACE):
            _, pool = pair.now
            for _, template in referred(before, *pair.was):
                if _reuses_nodes(template):
                    pools_by_template.setdefault(id(template), []).append(pool.name)
    if not pools_by_template:
        return

    for applier, template, new_manifest in released(tree, before, _reuses_nodes):
        if id(template) in pools_by_template and fate(template, applier.by, new_manifest) is not Fate.KEPT:
            kinds = [applier.by.kind] if applier.by else ["Application", "Kustomization"]
            annotations = " or ".join(f"`{MARKS[kind]}`" for kind in kinds)
            pool_names = few(pools_by_template[id(template)])
            text = (
                f"is no longer applied, but nodeReuse needs it until the rollout of {pool_names} has "
                "ended: once it is pruned, no host is reserved for its pool. Keep it, or give it the annotation "
                f"{annotations} in an earlier commit"
            )
            yield warning("reference", template, template.place(), text, next=diff(since, template.place()))


def _reuses_nodes(item: Object) -> bool:
    return item.kind == "Metal3MachineTemplate" and item.root.text("spec", "nodeReuse") == "True"


def server_reference(tree: Tree) -> Iterator[Finding]:
    """Warn about each Sidero template that names its Server in `serverRef`.

    Sidero binds such a Server without wiping it. If a rollout has just freed that Server, it still holds the old
    machine's data, and the repository cannot show whether this is the case.
    """
    for _, template in tree.judged:
        server = template.root.text(*TEMPLATE, "serverRef", "name")
        if template.kind == "MetalMachineTemplate" and server:
            text = (
                f"names Server {server} in serverRef, so Sidero would bind it to a successor without a wipe, and "
                "preconditions.hosts holds such a rollout. With the next upgrade, change to a template of a new name "
                "whose serverClassRef selects only this Server (docs/hosts.md#templates-with-serverref)"
            )
            yield warning("reference", template, template.place(*TEMPLATE, "serverRef"), text)

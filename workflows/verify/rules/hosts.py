"""Detect a commit that takes a host from under its machine, or that ends the reservation of a pool's hosts.

No drain precedes the removal of a host, and no policy holds it.

A host is the object for a physical server, such as a BareMetalHost. Git rarely shows which hosts have a machine, so
that is also inferred by counting: if the other hosts are too few for the pools, a removed one must be in use.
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
    """As they were before the commit."""
    how: str
    """Completes a sentence that begins with the hosts."""
    fate: Fate
    use: str
    """How the tree shows that one of them is in use. Empty if it does not."""


class _LostHost(NamedTuple):
    """One host of a `Loss`, with what applied it."""

    applier: Applier
    host: Object
    how: str
    fate: Fate


def hosts(tree: Tree, before: Tree, since: str) -> Iterator[Finding]:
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
    for taken in (*_removed_hosts(tree, before), *_powered_off_hosts(tree, before)):
        group, kind, namespace, _ = taken.applier.key(taken.host)
        inventories.setdefault((taken.applier.realm, group, kind, namespace), []).append(taken)
    result = []
    for inventory in inventories.values():
        # However they go, these hosts are all missing from the same pools.
        use = _why_in_use(before, [(taken.applier, taken.host) for taken in inventory if taken.fate is not Fate.KEPT])
        by_cause = grouped(((taken.how, taken.fate), taken.host) for taken in inventory)
        for (how, outcome), lost_hosts in by_cause.items():
            result.append(Loss(tuple(lost_hosts), how, outcome, use))
    return result


def _removed_hosts(tree: Tree, before: Tree) -> Iterator[_LostHost]:
    for applier, host, by in released(tree, before, lambda item: item.is_host):
        outcome = fate(host, applier.by, by)
        if outcome is Fate.KEPT:
            how = "no longer applied, but not pruned either"
        elif outcome is Fate.ON_REQUEST:
            how = f"deleted by the next sync of {applier.label} with pruning"
        elif applier.by:
            how = f"pruned by {applier.label}"
        else:
            how = f"no longer applied, and deleted if it is pruned, {UNKNOWN}"
        yield _LostHost(applier, host, how, outcome)


def _powered_off_hosts(tree: Tree, before: Tree) -> Iterator[_LostHost]:
    for (_, host), (applier, old) in both(tree, before):
        is_off = host.is_host and host.root.text("spec", "online") in ("", "False")
        if is_off and old.root.text("spec", "online") == "True":
            yield _LostHost(applier, old, "powered off", Fate.DELETED)


def _why_in_use(before: Tree, taken: list[Applied]) -> str:
    """Return how the earlier commit shows that one of these hosts, which are of one kind, has a machine."""
    if not taken:
        return ""
    pools, existing = around(before, taken[0])
    pinned = {pool.template.root.text(*TEMPLATE, "serverRef", "name") for pool in pools if pool.template}
    for _, host in taken:
        if host.name in pinned or _is_marked_in_use(host):
            return f"{host.name} is in use"
    for demand in demands(pools, existing):
        others = demand.hosts - {host.name for _, host in taken}
        if others != demand.hosts and len(others) < demand.machines:
            return f"The other existing hosts can hold {len(others)} of {demand}"
    return ""


def _is_marked_in_use(host: Object) -> bool:
    return any(host.root.text("spec", key) == "True" or host.root.entries("spec", key) for key in _IN_USE_FIELDS)


def _relabelling_warnings(tree: Tree, before: Tree, since: str) -> Iterator[Finding]:
    """Yield a warning for each host whose new labels leave a pool too few. A machine keeps the host that it has."""
    for now, (_, old) in both(tree, before):
        host = now[1]
        if not host.is_host or _labels(host) == _labels(old):
            continue
        for demand in demands(*around(tree, now)):
            is_left = host.name not in demand.hosts and any(pool.selects(old) for pool in demand.pools)
            if is_left and len(demand.hosts) < demand.machines:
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
    users: dict[int, list[str]] = {}
    for pair in both(tree, before):
        if pair.paths(Effect.REPLACES, Effect.MAY_REPLACE):
            _, pool = pair.now
            for _, template in referred(before, *pair.was):
                if _reuses_nodes(template):
                    users.setdefault(id(template), []).append(pool.name)
    if not users:
        return
    for applier, template, by in released(tree, before, _reuses_nodes):
        if id(template) in users and fate(template, applier.by, by) is not Fate.KEPT:
            kinds = [applier.by.kind] if applier.by else ["Application", "Kustomization"]
            text = (
                f"is no longer applied, but nodeReuse needs it until the rollout of {few(users[id(template)])} has "
                "ended: once it is pruned, no host is reserved for its pool. Keep it, or give it the annotation "
                f"{' or '.join(f'`{MARKS[kind]}`' for kind in kinds)} in an earlier commit"
            )
            yield warning("reference", template, template.place(), text, next=diff(since, template.place()))


def _reuses_nodes(item: Object) -> bool:
    return item.kind == "Metal3MachineTemplate" and item.root.text("spec", "nodeReuse") == "True"


def server_reference(tree: Tree) -> Iterator[Finding]:
    """Yield a warning for each template of Sidero that names its Server.

    The tree does not show whether that Server is clean. If it is the one that a rollout frees, it is not.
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

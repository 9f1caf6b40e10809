"""Detect a commit that takes a host from under its machine, or that ends the reservation of a pool's hosts.

No drain precedes the removal of a host, and no policy holds it.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from guards.core.wording import few, plural
from guards.kube.access import CLUSTER
from workflows.verify.appliers.model import Applier
from workflows.verify.appliers.pruning import MARKS, Fate, fate
from workflows.verify.edits.effect import Effect
from workflows.verify.findings import Finding, finding, warning
from workflows.verify.objects import HOSTS, Object, grouped, same_namespace
from workflows.verify.rules import topology
from workflows.verify.rules.changes import both, diff
from workflows.verify.rules.losses import is_same_cluster, released
from workflows.verify.rules.pruned import UNKNOWN
from workflows.verify.rules.references import TEMPLATE, references_of, referred, templates_of
from workflows.verify.rules.teardown import RULE
from workflows.verify.tree import Applied, Tree

_OF_A_USER = ("consumerRef", "image", "customDeploy", "externallyProvisioned")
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


def hosts(tree: Tree, before: Tree, since: str) -> Iterator[Finding]:
    for loss in losses(tree, before):
        yield reported(loss, since)


def reported(loss: Loss, since: str) -> Finding:
    """Return an error if a machine is lost without anyone's further action, and else a warning."""
    first = loss.hosts[0]
    subject = f"{first.kind} {few(each.name for each in loss.hosts)}"
    text = f"{subject}: {loss.how}"
    if loss.fate is not Fate.KEPT:
        text += f". {loss.use or 'This tree does not show which hosts are in use'}, and no drain or permit comes first."
        text += " Scale the pool down in an earlier commit, and take only a host that has become free"
    report = finding if loss.fate is Fate.DELETED and loss.use else warning
    return report(RULE, subject, first.place(), text, next=diff(since, first.place()))


def losses(tree: Tree, before: Tree) -> list[Loss]:
    taken = [*_removed(tree, before), *_powered_off(tree, before)]
    found = []
    for alike in grouped(((each[0].realm, *each[0].key(each[1])[:3]), each) for each in taken).values():
        use = _use(before, [(by, host) for by, host, _, end in alike if end is not Fate.KEPT])
        for (how, end), several in grouped(((how, end), host) for _, host, how, end in alike).items():
            found.append(Loss(tuple(several), how, end, use))
    return found


def _removed(tree: Tree, before: Tree) -> Iterator[tuple[Applier, Object, str, Fate]]:
    for applier, host, by in released(tree, before, lambda item: item.is_host):
        end = fate(host, applier.by, by)
        if end is Fate.KEPT:
            how = "no longer applied, but not pruned either"
        elif end is Fate.ON_REQUEST:
            how = f"deleted by the next sync of {applier.label} with pruning"
        elif applier.by:
            how = f"pruned by {applier.label}"
        else:
            how = f"no longer applied, and deleted if it is pruned, {UNKNOWN}"
        yield applier, host, how, end


def _powered_off(tree: Tree, before: Tree) -> Iterator[tuple[Applier, Object, str, Fate]]:
    for (_, host), (applier, old) in both(tree, before):
        is_off = host.is_host and host.root.text("spec", "online") in ("", "False")
        if is_off and old.root.text("spec", "online") == "True":
            yield applier, old, "powered off", Fate.DELETED


def _use(before: Tree, taken: list[Applied]) -> str:
    """Return how the earlier commit shows that one of these hosts, which are of one kind, has a machine."""
    if not taken:
        return ""
    applier, first = taken[0]
    is_anywhere = first.kind == "Server"  # it is cluster-scoped
    near = [
        (by, item)
        for by, item in before.applied
        if by.reached and is_same_cluster(applier, by)
        if is_anywhere or same_namespace(by.key(item)[2], applier.key(first)[2])
    ]
    pools = [each for at in near for each in _pools(before, at, HOSTS[first.group, first.kind])]
    pinned = {template.root.text(*TEMPLATE, "serverRef", "name") for count, template in pools if count and template}
    for _, host in taken:
        if host.name in pinned or any(
            host.root.text("spec", key) == "True" or host.root.entries("spec", key) for key in _OF_A_USER
        ):
            return f"{host.name} is in use"
    machines, there = sum(count for count, _ in pools), sum(item.key[:2] == first.key[:2] for _, item in near)
    if machines and there - len(taken) < machines:
        return f"That leaves {plural(there - len(taken), 'host')} for {plural(machines, 'machine')}"
    return ""


def _pools(tree: Tree, applied: Applied, machine_kind: str) -> Iterator[tuple[int, Object | None]]:
    """Yield the size and the machine template of each pool that the object defines on hosts for `machine_kind`."""
    applier, item = applied
    if item.is_a(CLUSTER) and (of_class := topology.class_of(tree, applier, item)):
        sizes = [(("", "machineInfrastructure"), item.root.text(*topology.TOPOLOGY, "controlPlane", "replicas"))]
        sizes += [((pool.text("class"), "infrastructure"), pool.text("replicas")) for pool in topology.pools_of(item)]
        templates = templates_of(of_class)
        references = [(templates[role], size) for role, size in sizes if role in templates]
    else:
        references = [(each, item.root.text("spec", "replicas")) for each in references_of(item)]
    for reference, size in references if item.is_a(CLUSTER) or item.is_pool or item.is_machine_kind else ():
        if reference.kind.removesuffix("Template") == machine_kind:
            yield int(size[:9]) if size.isdecimal() else 1, topology.there(tree, applier, reference)


def node_reuse(tree: Tree, before: Tree, since: str) -> Iterator[Finding]:
    """Yield a warning for each template with `nodeReuse` that is pruned while its machines are being replaced.

    Metal3 reads that field from a machine's own template when it releases the host.
    """
    rolling = (each for each in both(tree, before) if each.paths(Effect.REPLACES, Effect.MAY_REPLACE))
    users = grouped(
        (id(template), each.now[1].name)
        for each in rolling
        for _, template in referred(before, *each.was)
        if _reuses_nodes(template)
    )
    for applier, template, by in released(tree, before, _reuses_nodes) if users else ():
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

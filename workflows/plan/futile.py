"""Report the changes that do less than their author probably intends.

For example, editing a bootstrap template in place replaces no machine, because only new machines read it. Conversely,
renaming a template without editing it replaces every machine with an identical one.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence

from guards.core.wording import few
from guards.judge.successor import SERVER_KEYS
from guards.kube.access import BOOTSTRAP, SIDERO
from workflows.plan.changes import Place, place_of, renamed_templates
from workflows.plan.commit import Change
from workflows.verify.appliers.model import Applier
from workflows.verify.edits.effect import Effect, field_name, pause_of
from workflows.verify.edits.kubeadm import by_name
from workflows.verify.edits.stored import comparable
from workflows.verify.edits.values import Path, at, differing
from workflows.verify.findings import Finding, warning
from workflows.verify.objects import Object, same_namespace
from workflows.verify.rules.changes import both, edited, is_immutable
from workflows.verify.rules.references import TEMPLATE, Reference, references_of, referred, secrets_of
from workflows.verify.tree import PLACEHOLDER, Applied, Pair, Tree

RULE = "no-effect"


def futile(after: Tree, before: Tree, rollouts: Mapping[Place, Sequence[Change]]) -> Iterator[Finding]:
    """Yield a warning for each edit that reaches no machine, and for each rollout that changes nothing."""
    pairs = both(after, before)
    idle_pools = []
    for pair in pairs:
        _, pool = pair.now
        if not pool.is_pool or pool.is_empty:
            continue

        changes = rollouts.get(place_of(after, pair.now), ())
        if any(change.pool.kind == pool.kind and change.pool.name == pool.name for change in changes):
            yield from _warn_if_paused(pool)
            yield from _warn_of_pure_renames(renamed_templates(after, before, pair))
        else:
            yield from _warn_of_ignored_field(pair)
            idle_pools.append(pair.now)

    yield from _warn_of_ignored_inputs(after, pairs, idle_pools)
    yield from _warn_of_unused_templates(after, pairs)


def _warn_if_paused(pool: Object) -> Iterator[Finding]:
    if path := pause_of(pool):
        yield warning(RULE, pool, pool.place(*path), "is paused, so no machine is replaced until that ends")


def _warn_of_pure_renames(templates: Iterable[tuple[Object, Object]]) -> Iterator[Finding]:
    """Warn about each (new, old) pair of templates that differ only in their names."""
    for new, old in templates:
        if not edited(new, old):
            text = f"has the same content as {old.name}; the new name alone replaces the machines"
            yield warning(RULE, new, new.place("metadata", "name"), text)


def _warn_of_ignored_field(pair: Pair) -> Iterator[Finding]:
    """Warn about the first changed field of a pool that its controller does not act on."""
    _, pool = pair.now
    for consequence in pair.consequences:
        if consequence.effect is Effect.NOT_APPLIED:
            text = f"{consequence.text} has changed, but its controller replaces no machine for that, and updates none"
            yield warning(RULE, pool, pool.place(*consequence.path), text)
            return


def _warn_of_ignored_inputs(after: Tree, pairs: Iterable[Pair], idle_pools: list[Applied]) -> Iterator[Finding]:
    """Warn about each edited object that only new machines read, if a pool that uses it keeps its machines."""
    edits: dict[int, tuple[Object, Path]] = {}
    for (_, new), (_, old) in pairs:
        if paths := _changed_paths(new, old):
            edits[id(new)] = (new, paths[0])
    if not edits:
        return

    pools_by_input: dict[int, set[str]] = {}
    for applier, pool in idle_pools:
        for source in _machine_inputs(after, applier, pool):
            if id(source) in edits:
                pools_by_input.setdefault(id(source), set()).add(pool.name)

    for source_id, pools in pools_by_input.items():
        source, path = edits[source_id]
        remedy = "give it a new name" if source.group == BOOTSTRAP else "refer to a template with a new name"
        text = f"{field_name(path)} has changed, but the machines of {few(sorted(pools))} stay as they are"
        yield warning(RULE, source, source.place(*path), f"{text}; to replace them, {remedy}")


def _changed_paths(new: Object, old: Object) -> list[Path]:
    """Return what has changed in an object that may configure a machine when it is created, and not afterwards."""
    paths: list[Path] = []
    if new.group == BOOTSTRAP and not is_immutable(new):
        new_spec = comparable(new, old)
        old_spec = comparable(old)
        for path in edited(new, old):
            paths += [("spec", *named_path) for named_path in by_name(new_spec, old_spec, path[1:])]
    else:
        for field in _fields_read_at_creation(new):
            paths += differing(at(new.plain, *field), at(old.plain, *field), field)
    return paths


def _fields_read_at_creation(item: Object) -> list[Path]:
    """Return the fields of a Sidero object or a Secret that are read only when a machine is provisioned."""
    if item.group == SIDERO and item.kind == "Environment":
        return [("spec",)]
    if item.group == SIDERO:
        return [("spec", key) for key in SERVER_KEYS]
    if item.kind == "Secret":
        return [("data",), ("stringData",)]
    return []


def _machine_inputs(tree: Tree, applier: Applier, pool: Object) -> Iterator[Object]:
    """Yield the objects from which a new machine of the pool is made."""

    def find(kind: str, name: str) -> list[Object]:
        matches = tree.meant(
            applier, name, lambda item: item.kind == kind and same_namespace(item.namespace, pool.namespace)
        )
        return [item for _, item in matches]

    templates = [template for _, template in referred(tree, applier, pool)]
    yield from templates
    for item in (pool, *templates):
        for name in secrets_of(item):
            yield from find("Secret", name)

        hosts = find("ServerClass", item.root.text(*TEMPLATE, "serverClassRef", "name"))
        hosts += find("Server", item.root.text(*TEMPLATE, "serverRef", "name"))
        for host in hosts:
            yield host
            yield from find("Environment", host.root.text("spec", "environmentRef", "name") or "default")


def _warn_of_unused_templates(after: Tree, pairs: Iterable[Pair]) -> Iterator[Finding]:
    """Yield each new template that nothing refers to, beside a pool that keeps another template of its kind."""
    templates = list(_new_templates(after, pairs))
    if not templates:
        return

    references: list[Reference] = []
    for _, item in after.applied:
        references += references_of(item)

    for template in templates:
        names_in_use = {
            reference.name
            for reference in references
            if reference.is_kind_of(template) and same_namespace(reference.namespace, template.namespace)
        }
        if names_in_use and template.name not in names_in_use:
            text = "is new, but no pool refers to it, so no machine gets it"
            yield warning(RULE, template, template.place("metadata", "name"), text)


def _new_templates(after: Tree, pairs: Iterable[Pair]) -> Iterator[Object]:
    existed_before = {id(item) for (_, item), _ in pairs}
    for _, item in after.judged:
        if id(item) in existed_before or PLACEHOLDER in item.name:
            continue
        if item.is_machine_template or item.group == BOOTSTRAP:
            yield item

"""Report the changes that do less than their author probably intends."""

from collections.abc import Iterable, Iterator, Mapping, Sequence

from guards.core.wording import few
from guards.judge.successor import SERVER_KEYS
from guards.kube.access import BOOTSTRAP, SIDERO
from workflows.plan.changes import Place, place_of, renamed
from workflows.plan.commit import Change
from workflows.verify.appliers.model import Applier
from workflows.verify.edits.effect import Effect, field_name, pause_of
from workflows.verify.edits.kubeadm import by_name
from workflows.verify.edits.stored import comparable
from workflows.verify.edits.values import Path, at, differing
from workflows.verify.findings import Finding, warning
from workflows.verify.objects import Object, grouped, same_namespace
from workflows.verify.rules.changes import both, edited, is_immutable
from workflows.verify.rules.references import TEMPLATE, references_of, referred, secrets_of
from workflows.verify.tree import PLACEHOLDER, Pair, Tree

RULE = "no-effect"


def futile(after: Tree, before: Tree, rolled: Mapping[Place, Sequence[Change]]) -> Iterator[Finding]:
    pairs = both(after, before)
    earlier = {id(item): old for (_, item), (_, old) in pairs}
    changed = {id(item): paths for (_, item), (_, old) in pairs if (paths := _changed(item, old))}
    staying: list[tuple[int, tuple[Object, Object]]] = []
    for pair in (each for each in pairs if each.now[1].is_pool and not each.now[1].is_empty):
        applier, item = pair.now
        names = {(each.pool.kind, each.pool.name) for each in rolled.get(place_of(after, (applier, item)), ())}
        if (item.kind, item.name) in names:
            yield from _postponed(item)
            yield from _same_content(renamed(after, before, *pair))
        else:
            yield from _not_compared(pair)
            inputs = _inputs(after, applier, item) if changed else ()
            staying += [(id(each), (each, item)) for each in inputs if id(each) in changed]
    for key, found in grouped(staying).items():
        source, path = found[0][0], changed[key][0]
        how = "give it a new name" if source.group == BOOTSTRAP else "refer to a template with a new name"
        text = f"{field_name(path)} has changed, but the machines of {few(sorted({pool.name for _, pool in found}))}"
        yield warning(RULE, source, source.place(*path), f"{text} stay as they are; to replace them, {how}")
    yield from _unused(after, earlier)


def _changed(item: Object, old: Object) -> list[Path]:
    """Return what has changed in an object that may configure a machine when it is created, and not afterwards."""
    if item.group == BOOTSTRAP and not is_immutable(item):
        new, was = comparable(item, old), comparable(old)
        return [("spec", *named) for each in edited(item, old) for named in by_name(new, was, each[1:])]
    fields: list[Path] = [("data",), ("stringData",)] if item.kind == "Secret" else []
    if item.group == SIDERO:
        fields = [("spec",)] if item.kind == "Environment" else [("spec", key) for key in SERVER_KEYS]
    return [path for field in fields for path in differing(at(item.plain, *field), at(old.plain, *field), field)]


def _inputs(tree: Tree, applier: Applier, pool: Object) -> list[Object]:
    """Return the objects from which a new machine of the pool is made."""

    def named(kind: str, name: str) -> list[Object]:
        found = tree.meant(
            applier, name, lambda one: one.kind == kind and same_namespace(one.namespace, pool.namespace)
        )
        return [each for _, each in found]

    found = [each for _, each in referred(tree, applier, pool)]
    for item in (pool, *found):
        found += [each for name in secrets_of(item) for each in named("Secret", name)]
        server_class, server = (item.root.text(*TEMPLATE, key, "name") for key in ("serverClassRef", "serverRef"))
        for host in named("ServerClass", server_class) + named("Server", server):
            found += [host, *named("Environment", host.root.text("spec", "environmentRef", "name") or "default")]
    return found


def _postponed(pool: Object) -> Iterator[Finding]:
    if path := pause_of(pool):
        yield warning(RULE, pool, pool.place(*path), "is paused, so no machine is replaced until that ends")


def _not_compared(pair: Pair) -> Iterator[Finding]:
    pool = pair.now[1]
    for each in [one for one in pair.consequences if one.effect is Effect.NOT_APPLIED][:1]:
        text = f"{each.text} has changed, but its controller replaces no machine for that, and updates none"
        yield warning(RULE, pool, pool.place(*each.path), text)


def _same_content(templates: Iterable[tuple[Object, Object]]) -> Iterator[Finding]:
    for new, former in (each for each in templates if not edited(*each)):
        text = f"has the same content as {former.name}; the new name alone replaces the machines"
        yield warning(RULE, new, new.place("metadata", "name"), text)


def _unused(after: Tree, earlier: Mapping[int, Object]) -> Iterator[Finding]:
    """Yield each new template that nothing refers to, beside a pool that keeps another template of its kind."""
    new = [each for each in after.judged if id(each[1]) not in earlier and PLACEHOLDER not in each[1].name]
    new = [each for each in new if each[1].is_machine_template or each[1].group == BOOTSTRAP]
    references = [each for _, item in (after.applied if new else ()) for each in references_of(item)]
    for _, item in new:
        alike = [
            each for each in references if each.is_kind_of(item) and same_namespace(each.namespace, item.namespace)
        ]
        if alike and not any(each.name == item.name for each in alike):
            yield warning(
                RULE, item, item.place("metadata", "name"), "is new, but no pool refers to it, so no machine gets it"
            )

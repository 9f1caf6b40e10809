"""Report the changes that do less than their author probably intends.

For example, editing a bootstrap template in place replaces no machine, because only new machines read it. Conversely,
renaming a template without editing it replaces every machine with an identical one.

`find_ineffective_edits` compares the trees before and after the commits. A *pair* is one object in both trees, each
time with its applier, and `rollouts` has the pools whose machines the commits replace. It looks at, in this order:

1. Each pool. One that rolls out may be paused, or may roll out for a mere rename. One that does not is *idle*, and may
   have changed in a field that its controller ignores.
2. The edited *inputs* of the idle pools: the templates, Secrets and Sidero objects from which a new machine is made.
3. The new templates, in case the author forgot to point a pool at them.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from guards.core.wording import join_truncated
from guards.kube.access import BOOTSTRAP_GROUP
from workflows.plan.changes import ClusterKey, cluster_key_of, find_renamed_templates
from workflows.plan.commit import PoolChange
from workflows.plan.machine_inputs import changed_input_paths, find_machine_inputs
from workflows.verify.edits.consequences import Effect, short_field_name
from workflows.verify.edits.effect import find_pause_field
from workflows.verify.edits.values import FieldPath
from workflows.verify.findings import VerifyFinding, make_warning
from workflows.verify.objects import Object, may_be_same_namespace
from workflows.verify.rules.changes import pair_with_base_objects
from workflows.verify.rules.immutable_templates import find_template_edits
from workflows.verify.rules.references import (
    TemplateReference,
    list_references,
)
from workflows.verify.tree import CLUSTERCTL_VARIABLE, AppliedObject, ObjectChange, Tree

RULE = "no-effect"


class _Edit(NamedTuple):
    """An edited object, and the first of its changed fields that only new machines read."""

    source: Object
    path: FieldPath


def find_ineffective_edits(
    after: Tree, before: Tree, rollouts: Mapping[ClusterKey, Sequence[PoolChange]]
) -> Iterator[VerifyFinding]:
    """Yield a warning for each edit that reaches no machine, and for each rollout that changes nothing."""
    pairs = pair_with_base_objects(after, before)
    idle_pools = []
    for pair in pairs:
        _, pool = pair.after
        if not pool.is_pool or pool.is_scaled_to_zero:
            continue

        changes = rollouts.get(cluster_key_of(after, pair.after), ())
        if any(change.pool.kind == pool.kind and change.pool.name == pool.name for change in changes):
            yield from _warn_if_paused(pool)
            yield from _warn_of_pure_renames(find_renamed_templates(after, before, pair))
        else:
            yield from _warn_of_ignored_field(pair)
            idle_pools.append(pair.after)

    yield from _warn_of_ignored_inputs(after, pairs, idle_pools)
    yield from _warn_of_unused_templates(after, pairs)


def _warn_if_paused(pool: Object) -> Iterator[VerifyFinding]:
    if path := find_pause_field(pool):
        yield make_warning(RULE, pool, pool.place(*path), "is paused, so no machine is replaced until that ends")


def _warn_of_pure_renames(templates: Iterable[tuple[Object, Object]]) -> Iterator[VerifyFinding]:
    """Warn about each (new, old) pair of templates that differ only in their names."""
    for new, old in templates:
        if not find_template_edits(new, old):
            text = f"has the same content as {old.name}; the new name alone replaces the machines"
            yield make_warning(RULE, new, new.place("metadata", "name"), text)


def _warn_of_ignored_field(pair: ObjectChange) -> Iterator[VerifyFinding]:
    """Warn about the first changed field of a pool that its controller does not act on."""
    _, pool = pair.after
    for consequence in pair.consequences:
        if consequence.effect is Effect.NOT_APPLIED:
            text = (
                f"{consequence.description} has changed, "
                "but its controller replaces no machine for that, and updates none"
            )
            yield make_warning(RULE, pool, pool.place(*consequence.field_path), text)
            return


def _warn_of_ignored_inputs(
    after: Tree, pairs: Iterable[ObjectChange], idle_pools: list[AppliedObject]
) -> Iterator[VerifyFinding]:
    """Warn about each edited object that only new machines read, if a pool that uses it keeps its machines."""
    edits: dict[int, _Edit] = {}  # by the `id` of the edited object
    for (_, new), (_, old) in pairs:
        if paths := changed_input_paths(new, old):
            edits[id(new)] = _Edit(new, paths[0])
    if not edits:
        return

    pools_by_input: dict[int, set[str]] = {}
    for applier, pool in idle_pools:
        for source in find_machine_inputs(after, applier, pool):
            if id(source) in edits:
                pools_by_input.setdefault(id(source), set()).add(pool.name)

    for source_id, pools in pools_by_input.items():
        source, path = edits[source_id]
        remedy = "give it a new name" if source.group == BOOTSTRAP_GROUP else "refer to a template with a new name"
        pool_names = join_truncated(sorted(pools))
        text = f"{short_field_name(path)} has changed, but the machines of {pool_names} stay as they are"
        yield make_warning(RULE, source, source.place(*path), f"{text}; to replace them, {remedy}")


def _warn_of_unused_templates(after: Tree, pairs: Iterable[ObjectChange]) -> Iterator[VerifyFinding]:
    """Yield each new template that nothing refers to, beside a pool that keeps another template of its kind."""
    templates = list(_new_templates(after, pairs))
    if not templates:
        return

    references: list[TemplateReference] = []
    for _, manifest in after.applied_objects:
        references += list_references(manifest)

    for template in templates:
        names_in_use = {
            reference.name
            for reference in references
            if reference.matches_kind(template) and may_be_same_namespace(reference.namespace, template.namespace)
        }
        if names_in_use and template.name not in names_in_use:
            text = "is new, but no pool refers to it, so no machine gets it"
            yield make_warning(RULE, template, template.place("metadata", "name"), text)


def _new_templates(after: Tree, pairs: Iterable[ObjectChange]) -> Iterator[Object]:
    """Yield the templates that the range adds. One with a `${VARIABLE}` in its name is never applied as it is."""
    existed_before = {id(manifest) for (_, manifest), _ in pairs}
    for _, manifest in after.checked_objects:
        if id(manifest) in existed_before or CLUSTERCTL_VARIABLE in manifest.name:
            continue
        if manifest.is_machine_template or manifest.group == BOOTSTRAP_GROUP:
            yield manifest

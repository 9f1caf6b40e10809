"""Report the changes that do less than their author probably intends.

For example, editing a bootstrap template in place replaces no machine, because only new machines read it. Conversely,
renaming a template without editing it replaces every machine with an identical one.

`find_ineffective_edits` compares the repository before and after the commits, and reports under the rule `no-effect`.
It looks at, in this order:

1. Each pool. One that rolls out may be paused, or may roll out for a mere rename. One that does not is *idle*, and may
   have changed in a field that its controller ignores.
2. The edited *inputs* of the idle pools: the templates, Secrets and Sidero objects from which a new machine is made.
3. The new templates, in case the author forgot to point a pool at them.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence

from guards.core.wording.phrases import join_truncated
from guards.judge.successor import SERVER_KEYS
from guards.kube.access import BOOTSTRAP_GROUP, SIDERO_GROUP
from workflows.gitops.appliers.model import Applier
from workflows.gitops.changes.model import PoolChange
from workflows.gitops.changes.replacements import find_renamed_templates
from workflows.gitops.clusters.comparison import pair_with_base_objects
from workflows.gitops.clusters.pairs import ClusterKey, cluster_key_of
from workflows.gitops.clusters.references import (
    TEMPLATE_SPEC_PATH,
    TemplateReference,
    list_references,
    list_secret_names,
    resolve_references,
)
from workflows.gitops.edits.effect import Effect, find_pause_field, short_field_name
from workflows.gitops.edits.kubeadm import find_changed_arguments
from workflows.gitops.edits.stored import comparable_spec
from workflows.gitops.edits.values import FieldPath, find_differences, value_at
from workflows.gitops.findings import VerifyFinding, make_warning
from workflows.gitops.objects import Object, may_be_same_namespace
from workflows.gitops.rules.rejected import find_template_edits, is_immutable
from workflows.gitops.tree import CLUSTERCTL_VARIABLE, AppliedObject, ObjectChange, Tree

RULE = "no-effect"


def find_ineffective_edits(
    after: Tree, before: Tree, rollouts: Mapping[ClusterKey, Sequence[PoolChange]]
) -> Iterator[VerifyFinding]:
    """Yield a warning for each edit that reaches no machine, and for each rollout that changes nothing.

    `rollouts` has the pools whose machines the commits replace.
    """
    object_changes = pair_with_base_objects(after, before)
    idle_pools = []
    for object_change in object_changes:
        _applier, pool = object_change.after
        if not pool.is_pool or pool.is_scaled_to_zero:
            continue

        pool_changes = rollouts.get(cluster_key_of(after, object_change.after), ())
        if any(change.pool.kind == pool.kind and change.pool.name == pool.name for change in pool_changes):
            if path := find_pause_field(pool):
                text = "is paused, so no machine is replaced until that ends"
                yield make_warning(RULE, pool, pool.place(*path), text)
            yield from _warn_of_pure_renames(find_renamed_templates(after, before, object_change))
        else:
            yield from _warn_of_ignored_field(object_change)
            idle_pools.append(object_change.after)

    yield from _warn_of_ignored_inputs(after, object_changes, idle_pools)
    yield from _warn_of_unused_templates(after, object_changes)


def _warn_of_pure_renames(templates: Iterable[tuple[Object, Object]]) -> Iterator[VerifyFinding]:
    """Warn about each (new, old) pair of templates that differ only in their names."""
    for new, old in templates:
        if not find_template_edits(new, old):
            text = f"has the same content as {old.name}; the new name alone replaces the machines"
            yield make_warning(RULE, new, new.place("metadata", "name"), text)


def _warn_of_ignored_field(object_change: ObjectChange) -> Iterator[VerifyFinding]:
    """Warn about the first changed field of a pool that its controller does not act on."""
    _applier, pool = object_change.after
    for consequence in object_change.consequences:
        if consequence.effect is Effect.NOT_APPLIED:
            text = (
                f"{consequence.description} has changed, "
                "but its controller replaces no machine for that, and updates none"
            )
            yield make_warning(RULE, pool, pool.place(*consequence.field_path), text)
            return


def _warn_of_ignored_inputs(
    after: Tree, object_changes: Iterable[ObjectChange], idle_pools: list[AppliedObject]
) -> Iterator[VerifyFinding]:
    """Warn about each edited object that only new machines read, if a pool that uses it keeps its machines."""
    # Two destinations can have objects of the same name, so objects are told apart by identity.
    edits_by_id: dict[int, tuple[Object, FieldPath]] = {}  # each with its first changed field
    for object_change in object_changes:
        _, new = object_change.after
        _, old = object_change.before
        if paths := _changed_input_paths(new, old):
            edits_by_id[id(new)] = new, paths[0]
    if not edits_by_id:
        return

    pool_names_by_id: dict[int, set[str]] = {}
    for applier, pool in idle_pools:
        for manifest in _find_machine_inputs(after, applier, pool):
            if id(manifest) in edits_by_id:
                pool_names_by_id.setdefault(id(manifest), set()).add(pool.name)

    for manifest_id, pool_names in pool_names_by_id.items():
        yield _ignored_input_warning(*edits_by_id[manifest_id], pool_names)


def _ignored_input_warning(manifest: Object, path: FieldPath, pool_names: set[str]) -> VerifyFinding:
    field = short_field_name(path)
    pools = join_truncated(sorted(pool_names))
    remedy = "give it a new name" if manifest.group == BOOTSTRAP_GROUP else "refer to a template with a new name"
    text = f"{field} has changed, but the machines of {pools} stay as they are; to replace them, {remedy}"
    return make_warning(RULE, manifest, manifest.place(*path), text)


def _warn_of_unused_templates(after: Tree, object_changes: Iterable[ObjectChange]) -> Iterator[VerifyFinding]:
    """Warn about each new template that nothing refers to, if another template of its kind is still in use."""
    templates = list(_new_templates(after, object_changes))
    if not templates:
        return

    references: list[TemplateReference] = []
    for _, manifest in after.applied_objects:
        references += list_references(manifest)

    for template in templates:
        names_in_use = set()
        for reference in references:
            if reference.matches_kind(template) and may_be_same_namespace(reference.namespace, template.namespace):
                names_in_use.add(reference.name)
        if names_in_use and template.name not in names_in_use:
            text = "is new, but no pool refers to it, so no machine gets it"
            yield make_warning(RULE, template, template.place("metadata", "name"), text)


def _new_templates(after: Tree, object_changes: Iterable[ObjectChange]) -> Iterator[Object]:
    """Yield the templates that the range adds. One with a `${VARIABLE}` in its name is never applied as it is."""
    kept_ids = set()
    for object_change in object_changes:
        _, manifest = object_change.after
        kept_ids.add(id(manifest))
    for _, manifest in after.readable_objects:
        if id(manifest) in kept_ids or CLUSTERCTL_VARIABLE in manifest.name:
            continue
        if manifest.is_machine_template or manifest.group == BOOTSTRAP_GROUP:
            yield manifest


def _find_machine_inputs(tree: Tree, applier: Applier, pool: Object) -> Iterator[Object]:
    """Yield the objects from which a new machine of the pool is made."""
    templates = [template for _, template in resolve_references(tree, applier, pool)]
    yield from templates
    for manifest in (pool, *templates):
        for name in list_secret_names(manifest):
            yield from _find_for_pool(tree, applier, pool, "Secret", name)
        yield from _find_sidero_inputs(tree, applier, pool, manifest)


def _find_sidero_inputs(tree: Tree, applier: Applier, pool: Object, template: Object) -> Iterator[Object]:
    """Yield the ServerClass or Server that a template selects, and the Environment that it boots."""
    class_name = template.root.text(*TEMPLATE_SPEC_PATH, "serverClassRef", "name")
    server_name = template.root.text(*TEMPLATE_SPEC_PATH, "serverRef", "name")
    server_classes = _find_for_pool(tree, applier, pool, "ServerClass", class_name)
    servers = _find_for_pool(tree, applier, pool, "Server", server_name)
    for manifest in (*server_classes, *servers):
        yield manifest
        # Sidero falls back to the Environment named `default`.
        environment = manifest.root.text("spec", "environmentRef", "name") or "default"
        yield from _find_for_pool(tree, applier, pool, "Environment", environment)


def _find_for_pool(tree: Tree, applier: Applier, pool: Object, kind: str, name: str) -> list[Object]:
    """Return the objects of this kind and name that may be in the pool's namespace."""

    def is_match(candidate: Object) -> bool:
        return candidate.kind == kind and may_be_same_namespace(candidate.namespace, pool.namespace)

    return [match for _, match in tree.resolve_reference(applier, name, is_match)]


def _changed_input_paths(new: Object, old: Object) -> list[FieldPath]:
    """Return the changed fields of an object that are read only when a machine is created."""
    if new.group == BOOTSTRAP_GROUP and not is_immutable(new):
        return _changed_bootstrap_paths(new, old)

    paths: list[FieldPath] = []
    for field in _fields_read_at_creation(new):
        paths += find_differences(value_at(new.plain_data, *field), value_at(old.plain_data, *field), field)
    return paths


def _changed_bootstrap_paths(new: Object, old: Object) -> list[FieldPath]:
    """Return the changed fields of a bootstrap template. A kubeadm argument appears by name instead of by index."""
    new_spec = comparable_spec(new, old)
    old_spec = comparable_spec(old)
    paths: list[FieldPath] = []
    for path in find_template_edits(new, old):
        path_in_spec = path[1:]
        for named_path in find_changed_arguments(new_spec, old_spec, path_in_spec):
            paths.append(("spec", *named_path))
    return paths


def _fields_read_at_creation(manifest: Object) -> list[FieldPath]:
    """Return the fields of a Sidero object or a Secret that are read only when a machine is provisioned."""
    if manifest.group == SIDERO_GROUP and manifest.kind == "Environment":
        return [("spec",)]
    if manifest.group == SIDERO_GROUP:
        return [("spec", key) for key in SERVER_KEYS]
    if manifest.kind == "Secret":
        return [("data",), ("stringData",)]
    return []

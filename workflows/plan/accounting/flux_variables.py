"""Find the objects that Flux's variable substitution may change in a way that `plan` cannot see.

After a build, Flux replaces each `${NAME}` with a value from the Kustomization's `spec.postBuild`, which can refer to
ConfigMaps and Secrets. `plan` reads only the ConfigMaps of this repository. If a commit changes `${OLD}` to `${NEW}`
and a Secret may define them, the effect is unknown. The object is then paired with a `BlindSpot`, which says why.

An `ApplierChange` holds one applier `before` and `after` the commits. A *use* is a field that contains a variable.
"""

from collections.abc import Iterator

from workflows.plan.accounting.fields import plain_value_at, walk_leaves
from workflows.plan.accounting.model import BlindSpot
from workflows.plan.accounting.readers import ApplierChange, value_references
from workflows.verify.appliers.model import Applier
from workflows.verify.objects import Object
from workflows.verify.tree import AppliedObject


def find_variable_blind_spots(change: ApplierChange) -> Iterator[tuple[AppliedObject, BlindSpot]]:
    """Yield the objects in which Flux's variable substitution may now give another result.

    A source of variables that is not read, such as a Secret, may set any variable. Even if the Secret stays the same,
    an object changes when it starts to use another of those variables.
    """
    after, before = change.after, change.before
    if not (after and after.manifest and before and before.manifest):
        return

    is_post_build_changed = _post_build(after.manifest) != _post_build(before.manifest)
    if not (_knows_all_values(after) and _knows_all_values(before)):
        affected = _objects_with_changed_uses(after, before, is_post_build_changed=is_post_build_changed)
    elif is_post_build_changed:
        affected = _objects_with_variable_keys(after)
    else:
        return

    message = "its variables, or their use, have changed, and not all their values are known"
    for built_object in affected:
        changed_manifest = change.changed_files & {built_object.file_path}
        blind_spot = BlindSpot(
            subject_name=after.display_name,
            location=change.location,
            message=message,
            changed_files=change.changed_shared_files | changed_manifest,
        )
        yield (after, built_object), blind_spot


def _objects_with_changed_uses(after: Applier, before: Applier, *, is_post_build_changed: bool) -> Iterator[Object]:
    """Yield the objects whose uses have changed. A changed `postBuild` may affect every use."""
    old_uses = {before.object_key(built_object): uses for built_object, uses in find_variable_uses(before)}
    for built_object, uses in find_variable_uses(after):
        key = after.object_key(built_object)
        has_use_changed = key in old_uses and uses != old_uses[key]
        if has_use_changed or (uses and is_post_build_changed):
            yield built_object


def _objects_with_variable_keys(applier: Applier) -> Iterator[Object]:
    """Yield the objects with a variable in a key. `plan` substitutes only values, but Flux substitutes keys too."""
    for built_object, _ in find_variable_uses(applier):
        if any("${" in str(path) for path, _value in walk_leaves(built_object.root)):
            yield built_object


def _knows_all_values(applier: Applier) -> bool:
    """Return whether all of the applier's variables come from ConfigMaps in this repository."""
    return all(source and source.kind == "ConfigMap" for _, source in value_references(applier))


def _post_build(manifest: Object) -> str:
    """Return the variable settings of a Flux Kustomization as text, for comparison."""
    return repr(plain_value_at(manifest.root, "spec", "postBuild"))


def find_variable_uses(applier: Applier) -> Iterator[tuple[Object, list[str]]]:
    """Yield each object of a Flux Kustomization with its fields that have a variable, before the substitution."""
    for build in applier.builds:
        for built_object, unsubstituted in zip(build.objects, build.unsubstituted_objects, strict=False):
            fields = map(repr, walk_leaves(unsubstituted.root))
            yield built_object, sorted(field for field in fields if "${" in field)

"""Find the templates, Secrets and Sidero objects from which a new machine is made, and the edits to them.

These inputs are read only when a machine is created, so an edit does not reach the existing machines.
"""

from collections.abc import Iterator

from guards.judge.successor import SERVER_KEYS
from guards.kube.access import BOOTSTRAP_GROUP, SIDERO_GROUP
from workflows.verify.appliers.model import Applier
from workflows.verify.edits.kubeadm import find_changed_arguments
from workflows.verify.edits.stored import comparable_spec
from workflows.verify.edits.values import FieldPath, find_differences, value_at
from workflows.verify.objects import Object, may_be_same_namespace
from workflows.verify.rules.immutable_templates import find_template_edits, is_immutable
from workflows.verify.rules.references import (
    TEMPLATE_SPEC_PATH,
    list_secret_names,
    resolve_references,
)
from workflows.verify.tree import Tree


def find_machine_inputs(tree: Tree, applier: Applier, pool: Object) -> Iterator[Object]:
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


def changed_input_paths(new: Object, old: Object) -> list[FieldPath]:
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

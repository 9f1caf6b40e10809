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

        class_name = manifest.root.text(*TEMPLATE_SPEC_PATH, "serverClassRef", "name")
        server_name = manifest.root.text(*TEMPLATE_SPEC_PATH, "serverRef", "name")
        hosts = _find_for_pool(tree, applier, pool, "ServerClass", class_name)
        hosts += _find_for_pool(tree, applier, pool, "Server", server_name)
        for host in hosts:
            yield host
            # Sidero falls back to the Environment named `default`.
            environment = host.root.text("spec", "environmentRef", "name") or "default"
            yield from _find_for_pool(tree, applier, pool, "Environment", environment)


def _find_for_pool(tree: Tree, applier: Applier, pool: Object, kind: str, name: str) -> list[Object]:
    def is_match(candidate: Object) -> bool:
        return candidate.kind == kind and may_be_same_namespace(candidate.namespace, pool.namespace)

    return [match for _, match in tree.resolve_reference(applier, name, is_match)]


def changed_input_paths(new: Object, old: Object) -> list[FieldPath]:
    """Return what has changed in an object that may configure a machine when it is created, and not afterwards."""
    paths: list[FieldPath] = []
    if new.group == BOOTSTRAP_GROUP and not is_immutable(new):
        new_spec = comparable_spec(new, old)
        old_spec = comparable_spec(old)
        for path in find_template_edits(new, old):
            path_in_spec = path[1:]
            # In a list of kubeadm arguments, this names the argument instead of its index.
            for named_path in find_changed_arguments(new_spec, old_spec, path_in_spec):
                paths.append(("spec", *named_path))
    else:
        for field in _fields_read_at_creation(new):
            paths += find_differences(value_at(new.plain_data, *field), value_at(old.plain_data, *field), field)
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

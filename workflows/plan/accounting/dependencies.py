"""Decide whether an object really depends on a changed ConfigMap, Secret or Flux source.

A matching name is only a first sign. A MachineDeployment of the cluster `lab` mentions "lab", but does not depend on
a ConfigMap of that name. An object that uses `${VERSION}` is not affected if only another key has changed.
"""

import re

from workflows.plan.accounting.builds import find_variable_uses
from workflows.plan.accounting.fields import diff_leaves, has_same_content, walk_leaves
from workflows.plan.accounting.kinds import Role, role_of
from workflows.plan.accounting.model import Difference
from workflows.verify.appliers.model import Applier
from workflows.verify.kustomize.generators import HASH_SUFFIX
from workflows.verify.objects import Object
from workflows.verify.rules.references import list_secret_names
from workflows.verify.tree import AppliedObject
from workflows.yamls.located import YamlNode

_DATA_FIELDS = ("data", "stringData", "binaryData")
_NON_DATA_REFERENCES = {"metadata", "selector", "clusterName", "serverClassRef", "serverRef", "environmentRef"}
"""The fields of machine objects that name no ConfigMap or Secret."""


def find_variable_users(applier: Applier, keys: set[str] | None, *, is_substituted: bool) -> list[Object]:
    """Return the objects in which the variables may change something that the build does not show."""
    if not is_substituted:
        return [item for item, fields in find_variable_uses(applier) if uses_variables(str(fields), keys)]
    # The build already shows the new values. That leaves the variables that it did not substitute, such as in a key.
    return [item for item in applier.objects if keys and uses_variables(repr(item.root.to_python()), keys)]


def changed_data_keys(difference: Difference) -> set[str] | None:
    """Return the keys whose values differ, or None if any may. SOPS keeps the ciphertext of an unchanged value."""
    if difference.blind_spot or difference.item.kind not in ("ConfigMap", "Secret"):
        return None
    if difference.is_edit:
        new, old = difference.versions
        return {str(path[1]) for path in diff_leaves(new.root, old.root) if path[0] in _DATA_FIELDS and len(path) > 1}
    keys: set[str] = set()
    for field in _DATA_FIELDS:
        keys.update(difference.item.root.entries(field))
    return keys or None  # a controller may fill an empty one


def uses_variables(text: str, keys: set[str] | None) -> bool:
    """Return whether the text has a `${NAME}` variable for one of `keys`. If `keys` is None, any variable counts."""
    return any(keys is None or name in keys for name in re.findall(r"\$\{#?(\w+)", text))


def refers_to_source(applier: Applier, source: Object) -> bool:
    """Return whether a Flux Kustomization or HelmRelease fetches its content from this source."""
    assert applier.manifest
    for path in (("sourceRef",), ("chartRef",), ("chart", "spec", "sourceRef")):
        reference = applier.manifest.root.at("spec", *path)
        if reference and reference.text("kind") == source.kind and reference.text("name") == source.name:
            return True
    return False


def is_rendered_with(source: Object | None, item: Object) -> bool:
    """Return whether `source`, from which the build took its values, is a ConfigMap with the same data as `item`."""
    if source is None or source.kind != item.kind or item.kind != "ConfigMap":  # a build reads no Secret
        return False
    absent = YamlNode(None, item.root.place)
    return has_same_content(source.root.at("data") or absent, item.root.at("data") or absent)


def affects_consumer(difference: Difference, applied: AppliedObject, consumer: AppliedObject) -> bool:
    """Return whether the change affects `consumer`, an object that mentions the changed object's name."""
    _, item = applied
    _, user = consumer
    role = role_of(user)
    if role is Role.DATA:  # an ExternalSecret depends on its store
        return item.kind.endswith("Store")
    if role is not Role.MACHINE:
        return role is not Role.SOURCE  # new credentials do not change the content of a Flux source

    # A generated name changes with the content, and kustomize may then rewrite the consumer's reference to it.
    if item.name.endswith(HASH_SUFFIX):
        return True
    if difference.before is None:  # the object is new, so no existing machine has used it
        return False
    # An edited bootstrap Secret reaches only the machines that are created later.
    if difference.after and item.name in list_secret_names(user):
        return False
    return item.name not in _names_of_other_kinds(user)


def _names_of_other_kinds(item: Object) -> set[str]:
    """Return the strings that an object has only as a label, or as the name of its cluster or of another kind."""
    other_names = set()
    possible_references = set()
    for path, value in walk_leaves(item.root):
        if not isinstance(value, str) or path[0] == "metadata":
            continue
        kind = item.root.text(*path[:-1], "kind") if len(path) > 1 else ""
        if kind in ("", "ConfigMap", "Secret") and _NON_DATA_REFERENCES.isdisjoint(path):
            possible_references.add(value)
        else:
            other_names.add(value)
    return other_names - possible_references

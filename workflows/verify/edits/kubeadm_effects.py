"""Predict which machines a KubeadmControlPlane replaces after an edit of its kubeadm configuration.

`new` and `old` are the control plane's manifests after and before the edit.
"""

from collections.abc import Iterator
from typing import Any

from workflows.verify.edits import kubeadm
from workflows.verify.edits.compared_fields import pool_version
from workflows.verify.edits.consequences import EditConsequence, Effect, short_field_name
from workflows.verify.edits.stored import stored_kubeadm_config
from workflows.verify.edits.values import FieldPath, find_differences
from workflows.verify.objects import Object


def find_kubeadm_effects(new: Object, old: Object, root: FieldPath) -> Iterator[EditConsequence]:
    """Yield the effects of an edited kubeadm configuration, which is at the path `root`.

    The first machine ran `kubeadm init`, so it is compared by `initConfiguration`. The other machines joined, and are
    compared by `joinConfiguration`.

    The old manifest stands in for the configuration of the existing machines. The first case that fits applies:

    1. The joined machines differ from the new configuration, so they are replaced.
    2. Only the first machine differs. An earlier rollout may have removed it, so the effect is `MAY_REPLACE`.
    3. No machine differs for the controller. Edits of fields that are not updated in place are then `NOT_APPLIED`.
    """
    config = stored_kubeadm_config(new, old)
    old_config = stored_kubeadm_config(old)
    version = pool_version(new)

    join_differences = _machine_differences(config, old_config, version, root, ran_init=False)
    init_differences = _init_machine_differences(config, old_config, version, root)

    if join_differences:
        caveat = "" if init_differences else " (not the machine that ran kubeadm init, if it still exists)"
        for path in join_differences:
            path_in_config = path[len(root) :]
            changed_paths = kubeadm.find_changed_arguments(config, old_config, path_in_config)
            for changed_path in changed_paths:
                field = (*root, *changed_path)
                yield EditConsequence(Effect.REPLACES, field, short_field_name(field) + caveat)
            if not changed_paths:
                yield _reordering_effect(path, old)
    elif init_differences:
        path = init_differences[0]
        text = f"{short_field_name(path)} has changed: the machine that ran kubeadm init is replaced if it still exists"
        yield EditConsequence(Effect.MAY_REPLACE, path, text)
    else:
        machine_fields = kubeadm.drop_in_place_fields(config, version)
        old_machine_fields = kubeadm.drop_in_place_fields(old_config, version)
        for path in find_differences(machine_fields, old_machine_fields, root):
            yield EditConsequence(Effect.NOT_APPLIED, path, short_field_name(path))


def _machine_differences(
    config: Any, machine_config: Any, version: str, root: FieldPath, *, ran_init: bool
) -> list[FieldPath]:
    """Return the fields in which the controller finds a machine's kubeadm configuration to differ from `config`."""
    desired = kubeadm.comparable_machine_config(config, version, ran_init=ran_init)
    actual = kubeadm.comparable_machine_config(machine_config, version, ran_init=ran_init)
    return list(find_differences(desired, actual, root))


def _init_machine_differences(config: Any, old_config: Any, version: str, root: FieldPath) -> list[FieldPath]:
    """Return the fields for which the machine that ran `kubeadm init` is replaced."""
    differences = _machine_differences(config, old_config, version, root, ran_init=True)
    if not differences:
        return []
    as_join_config = kubeadm.convert_init_to_join(old_config, config)
    if not _machine_differences(config, as_join_config, version, root, ran_init=False):
        return []  # its init settings equal the new join settings
    return differences


def _reordering_effect(path: FieldPath, old: Object) -> EditConsequence:
    """Return the effect of a list such as `extraArgs` in which only the order has changed."""
    path_in_spec = path[1:]
    text = f"{kubeadm.describe_reordering(path_in_spec, old.version)}, to keep the machines"
    return EditConsequence(Effect.REPLACES, kubeadm.argument_list_path(path), text)

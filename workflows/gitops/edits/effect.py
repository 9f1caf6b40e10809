"""Decide from two manifests of a pool, `new` and `old`, whether its controller replaces the machines.

A pool is a MachineDeployment or a control plane. Not every edit starts a rollout: what counts is the version, the
template references and a few other fields, `rollout.after`, the end of a pause, and the remediation annotation. A
control plane also embeds its kubeadm or Talos configuration, which is compared last.

Each edited field that matters becomes an `EditConsequence`, which says whether existing machines are replaced.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from enum import Enum, auto
from time import time
from typing import Any, NamedTuple

from guards.kube.capi.control_planes.adapter import Adapter
from guards.kube.capi.rows import deployment_strategy_path, rollout_after_path
from guards.kube.capi.templates import DATA_SECRET, DEPLOYMENT_REPLACING_FIELDS, VERSION
from guards.shared.naming import PAUSED_ANNOTATION, REMEDIATE_MACHINE
from workflows.gitops.edits import kubeadm
from workflows.gitops.edits.kubeadm import KubeadmConfigSpec
from workflows.gitops.edits.schema import parse_timestamp
from workflows.gitops.edits.stored import (
    KUBEADM_CONFIG_PATHS,
    defaulted_spec,
    normalize_talos_config,
    stored_kubeadm_config,
)
from workflows.gitops.edits.values import FieldPath, find_differences, format_field_path, value_at
from workflows.gitops.objects import Object

_MAX_QUOTED_CHARS = 40  # of a `rollout.after`: a timestamp fits, but the field may hold any text
_IMMEDIATE_ROLLOUT_WINDOW = timedelta(days=1)
"""A `rollout.after` within this distance of the present is taken to mean "replace all machines now"."""


class Effect(Enum):
    """What the edit of one field does to a pool's existing machines."""

    REPLACES = auto()
    MAY_REPLACE = auto()
    """It depends on the machines, which the manifests do not show."""
    NOT_APPLIED = auto()
    """The field configures machines, but the existing ones neither get it nor are replaced for it."""


@dataclass(frozen=True, slots=True)
class EditConsequence:
    """An edited field of a pool, and its effect on the machines."""

    effect: Effect
    field_path: FieldPath
    description: str
    """The field, and if that is not obvious, why it has this effect. It quotes no value that may be secret."""


def short_field_name(path: FieldPath) -> str:
    """Return a short name that ends at the first list index, because a Talos patch may hold secrets in its keys."""
    head, bracket, _ = format_field_path(path).partition("]")
    return head.removeprefix("spec.").removeprefix("template.spec.") + bracket


def predict_consequences(new: Object, old: Object) -> list[EditConsequence]:
    """Return what the edit of a MachineDeployment or a supported control plane does to its machines."""
    if new.is_scaled_to_zero or old.is_scaled_to_zero:
        return []

    consequences = [
        *_find_field_effects(new, old),
        *_rollout_after_effects(new, old),
        *find_resume_effects(new, old),
        *_remediation_effects(new, old),
    ]
    if new.control_plane_adapter and new.kind in KUBEADM_CONFIG_PATHS:
        consequences += _find_kubeadm_effects(new, old, new.control_plane_adapter.config_path)
        consequences += _certificate_effects(new, old)
    elif new.control_plane_adapter:
        consequences += _talos_effects(new, old, new.control_plane_adapter)
    return list(dict.fromkeys(consequences))  # without duplicates


def _rollout_after_effects(new: Object, old: Object) -> Iterator[EditConsequence]:
    """Yield the effect of a new `rollout.after`, the time after which all older machines are replaced."""
    path = _rollout_after_path(new)
    value = new.root.text(*path)
    old_value = old.root.text(*_rollout_after_path(old))
    if not path or not value or value == old_value:
        return

    rollout_time = parse_timestamp(value)
    if rollout_time and rollout_time == parse_timestamp(old_value):  # the same time, written differently
        return
    if rollout_time and abs(rollout_time - datetime.fromtimestamp(time(), UTC)) <= _IMMEDIATE_ROLLOUT_WINDOW:
        yield EditConsequence(Effect.REPLACES, path, f"{short_field_name(path)} {old_value or 'absent'} → {value}")
    else:
        quoted = value[:_MAX_QUOTED_CHARS]
        text = f"{short_field_name(path)} is {quoted}: once that time has passed, every older machine is replaced"
        yield EditConsequence(Effect.MAY_REPLACE, path, text)


def _rollout_after_path(pool: Object) -> FieldPath:
    """Return the path of `rollout.after`. Empty if this kind of pool has no such field."""
    adapter = pool.control_plane_adapter
    return adapter.rollout_after_path if adapter else rollout_after_path(pool.version)


def find_resume_effects(new: Object, old: Object) -> Iterator[EditConsequence]:
    """Yield the end of a pause or of OnDelete, which starts a rollout if an earlier change is still pending."""
    for find_blocking_field in (find_pause_field, _find_on_delete_field):
        path = find_blocking_field(old)
        if path and not find_blocking_field(new):
            field = short_field_name(path)
            text = f"{field} no longer holds it back: machines that an earlier change outdated are replaced"
            yield EditConsequence(Effect.MAY_REPLACE, path, text)


def find_pause_field(manifest: Object) -> FieldPath:
    """Return the path of the field that pauses a Cluster or a pool. Empty if it is not paused."""
    if manifest.annotation_node(PAUSED_ANNOTATION):
        return "metadata", "annotations", PAUSED_ANNOTATION
    if value_at(manifest.plain_data, "spec", "paused") is True:
        return "spec", "paused"
    return ()


def _find_on_delete_field(pool: Object) -> FieldPath:
    """Return the path of the strategy's type if it is OnDelete, or else an empty path."""
    adapter = pool.control_plane_adapter
    strategy_path = adapter.strategy_path if adapter else deployment_strategy_path(pool.version)
    path = (*strategy_path, "type")
    return path if pool.root.text(*path) == "OnDelete" else ()


def _remediation_effects(new: Object, old: Object) -> Iterator[EditConsequence]:
    template_key = "machineTemplate" if new.control_plane_adapter else "template"
    path = ("spec", template_key, "metadata", "annotations", REMEDIATE_MACHINE)
    if new.root.at(*path) and not old.root.at(*path):
        text = f"{REMEDIATE_MACHINE} reaches every machine: a MachineHealthCheck then has them all replaced"
        yield EditConsequence(Effect.MAY_REPLACE, path, text)


def _certificate_effects(new: Object, old: Object) -> Iterator[EditConsequence]:
    """Yield the effect of a new or higher `certificatesExpiryDays`. A lower one makes no further machine due."""
    path, days = read_certificate_expiry_days(new)
    _, old_days = read_certificate_expiry_days(old)
    is_lowered = type(days) is int and type(old_days) is int and days < old_days
    if days and days != old_days and not is_lowered:
        text = f"{short_field_name(path)} is new or higher: machines whose certificates expire that soon are replaced"
        yield EditConsequence(Effect.MAY_REPLACE, path, text)


def read_certificate_expiry_days(pool: Object) -> tuple[FieldPath, Any]:
    parent_path = ("rolloutBefore",) if pool.version == "v1beta1" else ("rollout", "before")
    path = ("spec", *parent_path, "certificatesExpiryDays")
    return path, value_at(pool.plain_data, *path)


def _talos_effects(new: Object, old: Object, adapter: Adapter) -> Iterator[EditConsequence]:
    """Yield the effects of an edited Talos configuration. An edit of the `init` section replaces no machine."""
    init_path = (*adapter.config_path[:-1], "init")
    for effect, section_path in ((Effect.REPLACES, adapter.config_path), (Effect.NOT_APPLIED, init_path)):
        config = normalize_talos_config(value_at(new.plain_data, *section_path) or {})
        old_config = normalize_talos_config(value_at(old.plain_data, *section_path) or {})
        for path in find_differences(config, old_config, section_path):
            yield EditConsequence(effect, path, short_field_name(path))


class _Field(NamedTuple):
    path: FieldPath
    text: str  # the value as it is compared and shown; empty if the field is absent


def _find_field_effects(new: Object, old: Object) -> Iterator[EditConsequence]:
    """Yield a consequence for each compared field that differs.

    The fields of the two manifests are paired by position, because a path may differ between API versions.
    """
    for new_field, old_field in zip(_compared_fields(new), _compared_fields(old), strict=True):
        if new_field.text != old_field.text:
            text = f"{short_field_name(new_field.path)} {old_field.text or 'absent'} → {new_field.text or 'absent'}"
            yield EditConsequence(Effect.REPLACES, new_field.path, text)


def pool_version(pool: Object) -> str:
    """Return the pool's Kubernetes version as the API server stores it. Empty if it has none."""
    path_in_spec = _version_path(pool)[1:]
    version = value_at(defaulted_spec(pool), *path_in_spec)
    return str(version or "")


def _version_path(pool: Object) -> tuple[str, ...]:
    return pool.control_plane_adapter.version_path if pool.control_plane_adapter else VERSION.path


def _compared_fields(pool: Object) -> Iterator[_Field]:
    """Yield the fields outside the bootstrap configuration that a controller compares with its machines."""
    adapter = pool.control_plane_adapter
    for field in adapter.replacing_fields if adapter else DEPLOYMENT_REPLACING_FIELDS:
        if field.is_reference:
            yield from _reference_fields(pool, field.path)
        elif field.name == VERSION.name:
            yield _Field(field.path, pool_version(pool))
        elif field == DATA_SECRET and pool.root.at(*field.path):  # a pointer in Go: empty differs from absent
            yield _Field(field.path, pool.root.text(*field.path) or '""')
        else:
            yield _Field(field.path, pool.root.text(*field.path))


def _reference_fields(pool: Object, path: tuple[str, ...]) -> Iterator[_Field]:
    if pool.root.at(*path, "apiVersion"):  # the controller compares only the group, not the version
        yield _Field((*path, "apiVersion"), pool.root.text(*path, "apiVersion").rpartition("/")[0])
    else:
        yield _Field((*path, "apiGroup"), pool.root.text(*path, "apiGroup"))
    for key in ("kind", "name"):
        yield _Field((*path, key), pool.root.text(*path, key))


def _find_kubeadm_effects(new: Object, old: Object, root: FieldPath) -> Iterator[EditConsequence]:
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
    config: KubeadmConfigSpec, machine_config: KubeadmConfigSpec, version: str, root: FieldPath, *, ran_init: bool
) -> list[FieldPath]:
    """Return the fields in which the controller finds a machine's kubeadm configuration to differ from `config`."""
    desired = kubeadm.comparable_machine_config(config, version, ran_init=ran_init)
    actual = kubeadm.comparable_machine_config(machine_config, version, ran_init=ran_init)
    return list(find_differences(desired, actual, root))


def _init_machine_differences(
    config: KubeadmConfigSpec, old_config: KubeadmConfigSpec, version: str, root: FieldPath
) -> list[FieldPath]:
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

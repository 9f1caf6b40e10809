"""Decide from two manifests of a pool, `new` and `old`, whether its controller replaces the machines.

A pool is a MachineDeployment or a control plane. Not every edit starts a rollout: what counts is the version, the
template references and a few other fields, `rollout.after`, the end of a pause, and the remediation annotation. A
control plane also embeds its kubeadm or Talos configuration, which is compared last.
"""

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from time import time
from typing import Any

from guards.kube.capi.control_planes.adapter import Adapter
from guards.kube.capi.paths import deployment_strategy_path, rollout_after_path
from guards.shared.naming import PAUSED_ANNOTATION, REMEDIATE_MACHINE
from workflows.verify.edits.compared_fields import find_field_effects
from workflows.verify.edits.consequences import EditConsequence, Effect, short_field_name
from workflows.verify.edits.kubeadm_effects import find_kubeadm_effects
from workflows.verify.edits.schema_validation import parse_timestamp
from workflows.verify.edits.stored import KUBEADM_CONFIG_PATHS
from workflows.verify.edits.talos_config import normalize_talos_config
from workflows.verify.edits.values import FieldPath, find_differences, value_at
from workflows.verify.objects import Object

_MAX_QUOTED_CHARS = 40
"""How much of a `rollout.after` a message quotes. A timestamp fits, but the field may hold any text."""
IMMEDIATE_ROLLOUT_WINDOW = timedelta(days=1)
"""A `rollout.after` within this distance of the present is taken to mean "replace all machines now"."""


def predict_consequences(new: Object, old: Object) -> list[EditConsequence]:
    """Return what the edit of a MachineDeployment or a supported control plane does to its machines."""
    if new.is_scaled_to_zero or old.is_scaled_to_zero:
        return []

    consequences = [
        *find_field_effects(new, old),
        *_rollout_after_effects(new, old),
        *find_resume_effects(new, old),
        *_remediation_effects(new, old),
    ]
    if new.control_plane_adapter and new.kind in KUBEADM_CONFIG_PATHS:
        consequences += find_kubeadm_effects(new, old, new.control_plane_adapter.config_path)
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
    if rollout_time and abs(rollout_time - datetime.fromtimestamp(time(), UTC)) <= IMMEDIATE_ROLLOUT_WINDOW:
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
        if (path := find_blocking_field(old)) and not find_blocking_field(new):
            field = short_field_name(path)
            text = f"{field} no longer holds it back: machines that an earlier change outdated are replaced"
            yield EditConsequence(Effect.MAY_REPLACE, path, text)


def find_pause_field(manifest: Object) -> FieldPath:
    """Return the path of the field that pauses a Cluster or a pool. Empty if it is not paused."""
    if manifest.annotation_node(PAUSED_ANNOTATION):
        return "metadata", "annotations", PAUSED_ANNOTATION
    return ("spec", "paused") if value_at(manifest.plain_data, "spec", "paused") is True else ()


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
    """Return the path and the value of a kubeadm control plane's `certificatesExpiryDays`."""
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

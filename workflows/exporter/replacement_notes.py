"""The warnings that `export` and `install` print if a change to the exported pools costs machines.

The files on disk stand for what is applied, so they are compared with the new ones. Other files
play no part: `capi-rollout plan --git` judges a whole commit.
"""

import re
import shlex
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

import yaml

from guards.core.wording.phrases import join_truncated
from guards.kube.access import MACHINE_DEPLOYMENT, TALOS_CONFIG_TEMPLATE
from guards.kube.capi.control_planes.registry import adapters_for_kind
from guards.kube.capi.control_planes.talos import TALOS
from guards.kube.capi.rows import deployment_strategy_path
from guards.kube.capi.templates import (
    BOOTSTRAP,
    DEPLOYMENT_REPLACING_FIELDS,
    MACHINE_SPEC_PATH,
    ReplacingField,
    parse_reference,
)
from guards.kube.errors import Malformed
from guards.kube.fields import get_annotation, get_bool, get_dict, get_replicas, get_str, get_str_list
from guards.shared.naming import PAUSED_ANNOTATION
from guards.shared.values import Reference
from workflows.exporter.changes import Change
from workflows.exporter.pool_files import CLUSTER_FILES, CONTROL_PLANE_FILE
from workflows.manifests.metadata import Manifest

_IMAGE_LINE = re.compile(r"^ *image: *(\S+)", re.MULTILINE)
_GATE_FIRST = "If a rollout is pending, install the gate first, or a machine goes at once"
_ADVICE = (
    "These warnings compare the config file with the files on disk. If you did not intend the change, correct the "
    "config file and export again."
)


@dataclass(frozen=True, slots=True)
class _ExportedPool:
    """What decides a pool's machines."""

    replicas: int
    strategy: Manifest
    is_paused: bool
    machine_fields: dict[str, str | Reference]  # the value of each `ReplacingField`, by its name
    config: Manifest  # the Talos configuration; empty if its file does not change


def new_pool_notes(changes: Iterable[Change]) -> Iterator[str]:
    """Yield a note for each folder that gets its first pools, whose earlier manifests are unknown here.

    Only the commands print it. `simulate` exports into an empty folder, and would turn it into a warning every time.
    """
    for change in changes:
        if change.path.name == CONTROL_PLANE_FILE and change.old is None:
            folder = shlex.quote(str(change.path.parent))
            yield (
                f"note: if the pools in {folder} exist already, any difference in their templates replaces their "
                f"machines. They have maxSurge 0. {_GATE_FIRST}. Before you commit: kubectl diff -k {folder}"
            )


def replacement_warnings(changes: Iterable[Change]) -> list[str]:
    """Return a warning for each changed value that replaces or removes machines, with the pools that it concerns."""
    pool_changes = [change for change in changes if change.path.name in CLUSTER_FILES and change.old is not None]
    try:
        old_pools = _parse_pools(change.old for change in pool_changes)
        new_pools = _parse_pools(change.new for change in pool_changes)
        pools_by_effect = _group_by_effect(old_pools, new_pools)
    except yaml.YAMLError, Malformed, AttributeError:  # the last one for a document that is no mapping
        files = join_truncated(str(change.path) for change in pool_changes)
        return [f"warning: this export may replace machines: the old pools in {files} cannot be read", _ADVICE]

    warnings = []
    for (effect, difference), pools in pools_by_effect.items():
        warnings.append(f"warning: this export {effect} of {', '.join(pools)}: {difference}")
    return [*warnings, _ADVICE] if warnings else []


def _group_by_effect(
    old_pools: dict[str, _ExportedPool], new_pools: dict[str, _ExportedPool]
) -> dict[tuple[str, str], list[str]]:
    pools_by_effect: dict[tuple[str, str], list[str]] = {}
    for name, old in old_pools.items():
        for effect in _find_effects(old, new_pools.get(name)):
            pools_by_effect.setdefault(effect, []).append(name)
    return pools_by_effect


def _find_effects(old: _ExportedPool, new: _ExportedPool | None) -> Iterator[tuple[str, str]]:
    """Yield what happens to the pool's machines, each time with the difference that causes it."""
    if new is None:
        yield "removes every machine", "the config file no longer exports it, and a tool that prunes deletes it"
        return
    if old.is_paused and not new.is_paused:
        yield "ends the pause", _GATE_FIRST.lower()
    if old.strategy != new.strategy:
        yield "resets the strategy", _GATE_FIRST.lower()
    if new.replicas < old.replicas:
        yield "removes machines", f"replicas {old.replicas} → {new.replicas}"
    for difference in _find_differences(old, new):
        yield "replaces every machine", difference


def _find_differences(old: _ExportedPool, new: _ExportedPool) -> Iterator[str]:
    for name, old_value in old.machine_fields.items():
        new_value = new.machine_fields[name]
        if old_value == new_value:
            continue
        # A MachineDeployment compares only the reference, but the two templates show why that has changed.
        has_templates = name == BOOTSTRAP.name and old.config and new.config
        causes = list(_find_config_differences(old.config, new.config)) if has_templates else []
        yield from causes or [_describe_field(name, old_value, new_value)]

    if BOOTSTRAP.name not in old.machine_fields:  # a control plane contains its Talos configuration
        yield from _find_config_differences(old.config, new.config)


def _describe_field(name: str, old: str | Reference, new: str | Reference) -> str:
    if not (isinstance(old, Reference) and isinstance(new, Reference)):
        return _describe(name, str(old), str(new))
    if (old.kind, old.name) == (new.kind, new.name):
        return _describe(f"the API group of {name}", old.group, new.group)
    return _describe(name, f"{old.kind}/{old.name}", f"{new.kind}/{new.name}")


def _find_config_differences(old: Manifest, new: Manifest) -> Iterator[str]:
    """Yield how two Talos configurations differ. Patches can hold secrets, so only their images are quoted."""
    for key in sorted(map(str, old.keys() | new.keys())):
        if (old.get(key) or None) == (new.get(key) or None):
            continue
        if key == "talosVersion":
            yield _describe(key, get_str(old, key), get_str(new, key))
        elif key == "strategicPatches" and _find_images(old) != _find_images(new):
            yield _describe("the images in strategicPatches", _find_images(old), _find_images(new))
        else:
            yield f"{key} has changed"


def _find_images(config: Manifest) -> str:
    return ", ".join(_IMAGE_LINE.findall("\n".join(get_str_list(config, "strategicPatches"))))


def _describe(field: str, old: str, new: str) -> str:
    return f"{field} {old or 'absent'} → {new or 'absent'}"


def _parse_pools(texts: Iterable[str | None]) -> dict[str, _ExportedPool]:
    """Return the pools in the files' texts, by kind, namespace and name. Raises yaml.YAMLError or Malformed."""
    configs = {}
    manifests = []
    for text in texts:
        for document in filter(None, yaml.safe_load_all(text or "")):
            if get_str(document, "kind") == TALOS_CONFIG_TEMPLATE.name:
                key = (get_str(document, "metadata", "namespace"), get_str(document, "metadata", "name"))
                configs[key] = get_dict(document, *MACHINE_SPEC_PATH)
            else:
                manifests.append(document)

    pools = {}
    for manifest in manifests:
        kind, namespace = get_str(manifest, "kind"), get_str(manifest, "metadata", "namespace")
        if kind == MACHINE_DEPLOYMENT.name:
            config_name = get_str(manifest, *BOOTSTRAP.path, "name")
            pool = _parse_workers(manifest, configs.get((namespace, config_name), {}))
        else:
            pool = _parse_control_plane(manifest)
        pools[f"{kind} {namespace}/{get_str(manifest, 'metadata', 'name')}"] = pool
    return pools


def _parse_workers(manifest: Manifest, config: Manifest) -> _ExportedPool:
    version = get_str(manifest, "apiVersion").rpartition("/")[2]
    return _ExportedPool(
        replicas=get_replicas(manifest, "spec", "replicas"),
        strategy=get_dict(manifest, *deployment_strategy_path(version)),
        is_paused=_is_paused(manifest),
        machine_fields=_read_fields(manifest, DEPLOYMENT_REPLACING_FIELDS),
        config=config,
    )


def _parse_control_plane(manifest: Manifest) -> _ExportedPool:
    # The path of the reference depends on the API version, and not on the provider.
    adapters = adapters_for_kind(TALOS.kind.name)
    adapter = next((each for each in adapters if get_dict(manifest, *each.infrastructure_path)), TALOS)
    return _ExportedPool(
        replicas=get_replicas(manifest, "spec", "replicas"),
        strategy=get_dict(manifest, *TALOS.strategy_path),
        is_paused=_is_paused(manifest),
        machine_fields=_read_fields(manifest, adapter.replacing_fields),
        config=get_dict(manifest, *TALOS.config_path),
    )


def _is_paused(manifest: Manifest) -> bool:
    return get_bool(manifest, "spec", "paused") or get_annotation(manifest, PAUSED_ANNOTATION) is not None


def _read_fields(manifest: Manifest, fields: Iterable[ReplacingField]) -> dict[str, str | Reference]:
    return {
        field.name: parse_reference(manifest, *field.path) if field.is_reference else get_str(manifest, *field.path)
        for field in fields
    }

"""Compare the pools' settings in `rollout.yaml` with the exported manifests, to detect a forgotten `export`.

Each side is compared only with its own earlier version, so the two need not have the same format. For example, if a
commit changes a pool's `replicas` in `rollout.yaml` but not in its manifest, the pool's size was not exported.
"""

import os
from typing import Any, NamedTuple

from workflows.plan.accounting.fields import plain_value_at
from workflows.plan.accounting.model import GitRange
from workflows.verify.generated import is_generated
from workflows.verify.objects import Object
from workflows.verify.rules.references import BOOTSTRAP_REF_PATH, list_references
from workflows.verify.tree import Tree
from workflows.yamls.located import YamlNode


class _SettingKey(NamedTuple):
    namespace: str
    pool: str
    setting: str
    """The name that a message gives the setting, such as "version" or "machine template"."""


PoolSettings = dict[_SettingKey, Any]
"""The value of each setting that shapes the machines of a pool."""


def find_unexported_setting(git_range: GitRange, config: YamlNode, old_config: YamlNode) -> str | None:
    """Name the first setting of machines that has changed while its manifest has not, if any."""
    configured = _configured_settings(git_range.after, config)
    configured_before = _configured_settings(git_range.before, old_config)
    exported = _exported_settings(git_range.after)
    exported_before = _exported_settings(git_range.before)

    for key in configured | configured_before:
        is_setting_changed = configured.get(key) != configured_before.get(key)
        is_manifest_changed = exported.get(key) != exported_before.get(key)
        if is_setting_changed and not is_manifest_changed:
            return f"the {key.setting} of {key.pool}"
    return None


def _configured_settings(tree: Tree, config: YamlNode) -> PoolSettings:
    """Return the settings of each exported pool according to the config file."""
    settings: PoolSettings = {}
    for cluster in config.items("clusters"):
        if not cluster.at("overlay"):  # its pools are not exported
            continue
        namespace = cluster.text("namespace") or "default"
        pools = [cluster.at("controlPlane"), *cluster.items("workers")]
        for pool in filter(None, pools):
            for setting, value in _configured_pool_settings(tree, config, cluster, pool).items():
                settings[_SettingKey(namespace, pool.text("name"), setting)] = value
    return settings


def _configured_pool_settings(tree: Tree, config: YamlNode, cluster: YamlNode, pool: YamlNode) -> dict[str, Any]:
    """Return one pool's settings with the defaults filled in, under the same keys as `_exported_pool_settings`."""
    nodes = config.entries("defaults") | pool.entries()
    settings = {key: node.to_python() for key, node in nodes.items()}

    patch_entries = *config.items("defaults", "strategicPatches"), *pool.items("strategicPatches")
    patches = [_comparable_patch(tree, config, entry) for entry in patch_entries]
    return {
        "cluster": cluster.text("name"),
        "version": settings.get("version"),
        "size": settings.get("replicas"),
        "machine template": (settings.get("machineTemplate"), cluster.text("infrastructure", "templates")),
        "Talos configuration": (settings.get("talosVersion"), settings.get("imageFactory"), patches),
    }


def _comparable_patch(tree: Tree, config: YamlNode, entry: YamlNode) -> object:
    """Return a value that changes with a patch's content, but not if its file is only renamed."""
    if entry.at("file"):
        text = tree.document_cache.read_text(resolve_path(config, entry.text("file")))
        if text is not None:
            return text, entry.text("keepBom")  # whether a byte order mark is part of the patch
    return repr(entry.to_python())


def resolve_path(config: YamlNode, name: str) -> str:
    """Return the path of a file that the config file names relative to its own folder."""
    return os.path.normpath(os.path.join(os.path.dirname(config.place.path), name))


def _exported_settings(tree: Tree) -> PoolSettings:
    """Return the settings of each pool according to the manifests that `export` has generated."""
    settings: PoolSettings = {}
    for manifest in tree.raw_objects:
        if manifest.is_pool and is_generated(tree.document_cache, manifest.file_path):
            for setting, value in _exported_pool_settings(manifest).items():
                settings[_SettingKey(manifest.namespace, manifest.name, setting)] = value
    return settings


def _exported_pool_settings(pool: Object) -> dict[str, Any]:
    """Return, for each setting, the fields of the pool's manifest that `export` derives from it."""
    references = list(list_references(pool))
    clusters = [reference.name for reference in references if reference.kind == "Cluster"]
    templates = [str(reference) for reference in references if reference.kind.endswith("MachineTemplate")]
    config_path = pool.control_plane_adapter.config_path if pool.control_plane_adapter else BOOTSTRAP_REF_PATH
    return {
        "cluster": clusters,
        "version": pool.root.text("spec", "version") or pool.root.text("spec", "template", "spec", "version"),
        "size": pool.root.text("spec", "replicas"),
        "machine template": templates,
        "Talos configuration": plain_value_at(pool.root, *config_path),
    }

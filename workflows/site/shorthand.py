"""Expansion of the config file's shorthands: pool `defaults`, and patches given as mappings or files.

For example, `defaults: {version: v1.36.1}` is copied into each pool that has no version, and the patch
`{file: disks.yaml}` is replaced with the text of that file. This happens before pydantic validates the config, on YAML
nodes that know their file and line, so that an error points to where the user has written the value.
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from guards.shared.located import YamlNode
from workflows.site.patches import PatchReader, PatchSource, PatchSources
from workflows.yamls.input_files import ReadFile, read_text
from workflows.yamls.mistakes import Mistake

_EVERY_ITEM = "*"  # in a path, stands for every item of a list
_POOL_PATHS = (("controlPlane",), ("workers", _EVERY_ITEM))
PATCHES_KEY = "strategicPatches"


def expand_shorthands(
    root: YamlNode,
    folder: Path,
    mistakes: list[Mistake],
    sources: PatchSources | None = None,
    read_file: ReadFile = read_text,
) -> YamlNode:
    """Return the config file's YAML with its `defaults` applied to every pool, and every Talos patch converted to text.

    Patch files are looked up relative to `folder`. Each invalid patch is reported once in `mistakes`. The patches in
    their original form are added to `sources`.
    """
    reader = PatchReader(folder, mistakes, read_file)
    expander = _Expander(root.entries("defaults"), reader, sources or PatchSources())
    root = _apply_at(root, ("defaults",), expander.expand_defaults)
    return _apply_at(root, ("clusters", _EVERY_ITEM), expander.expand_cluster)


@dataclass(frozen=True)
class _Expander:
    """Expands the sections of one config file, and collects each pool's patches in `sources`."""

    defaults: dict[str, YamlNode]
    reader: PatchReader
    sources: PatchSources

    def expand_defaults(self, section: YamlNode) -> YamlNode:
        """Expand the `defaults` section itself, because pydantic validates it too."""
        expanded, _ = self._expand_patches(_with_text_versions(section))
        return expanded

    def expand_cluster(self, cluster: YamlNode) -> YamlNode:
        for path in _POOL_PATHS:
            cluster = _apply_at(cluster, path, partial(self._expand_pool, cluster))
        return cluster

    def _expand_pool(self, cluster: YamlNode, pool: YamlNode) -> YamlNode:
        merged = _with_defaults(pool, self.defaults)
        expanded, patches = self._expand_patches(_with_text_versions(merged))
        key = cluster.text("namespace") or "default", cluster.text("name"), merged.text("name")
        self.sources.by_pool.setdefault(key, []).extend(patches)
        return expanded

    def _expand_patches(self, pool: YamlNode) -> tuple[YamlNode, list[PatchSource]]:
        """Return the pool with its patches as text, and the patches in their original form."""
        patches: list[PatchSource] = []

        def to_text_node(entry: YamlNode) -> YamlNode:
            source = self.reader.read(entry, pool.text("talosVersion"))
            patches.append(source)
            return YamlNode(source.text, entry.place)

        return _apply_at(pool, (PATCHES_KEY, _EVERY_ITEM), to_text_node), patches


def _with_defaults(pool: YamlNode, defaults: dict[str, YamlNode]) -> YamlNode:
    """Return the pool merged over the defaults.

    Its own values win, and its patches follow the default ones, in the order Talos applies them.
    """
    if not isinstance(pool.value, dict):
        return pool
    merged = defaults | pool.value
    own_patches = pool.value.get(PATCHES_KEY)
    if own_patches and PATCHES_KEY in defaults and isinstance(own_patches.value, list):
        all_patches = defaults[PATCHES_KEY].items() + own_patches.items()
        merged[PATCHES_KEY] = YamlNode(all_patches, own_patches.place)
    return YamlNode(merged, pool.place)


def _with_text_versions(pool: YamlNode) -> YamlNode:
    # YAML reads `1.10` as a number. With its original text, the error says that the leading v is missing.
    for name in ("version", "talosVersion"):
        pool = _apply_at(pool, (name,), _with_original_text)
    return pool


def _with_original_text(node: YamlNode) -> YamlNode:
    """Return an unquoted scalar as the text that the user wrote. Other nodes are returned unchanged."""
    return YamlNode(node.raw_text, node.place) if node.raw_text else node


def _apply_at(node: YamlNode, path: tuple[str, ...], change: Callable[[YamlNode], YamlNode]) -> YamlNode:
    """Return a copy with `change` applied at `path`, which consists of keys and `_EVERY_ITEM`.

    A missing path changes nothing.
    """
    if not path:
        return change(node)
    key, rest = path[0], path[1:]
    if key == _EVERY_ITEM and isinstance(node.value, list):
        children = [_apply_at(child, rest, change) for child in node.value]
        return YamlNode(children, node.place)
    if isinstance(node.value, dict) and key in node.value:
        entries = dict(node.value)
        entries[key] = _apply_at(entries[key], rest, change)
        return YamlNode(entries, node.place)
    return node

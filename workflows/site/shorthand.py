"""Expansion of the config file's shorthands: pool `defaults`, and patches given as mappings or files.

For example, `defaults: {version: v1.36.1}` is copied into each pool that has no version, and the patch
`{file: disks.yaml}` is replaced with the text of that file. This happens before pydantic validates the config, on YAML
nodes that know their file and line, so that an error points to where the user has written the value.
"""

from collections.abc import Callable
from functools import partial
from pathlib import Path

from guards.judge.talos.patches import find_patch_faults
from workflows.site.patch_source import PatchSource, PatchSources, read_patch
from workflows.yamls.input_files import OverLimit
from workflows.yamls.located import SourceLocation, YamlNode
from workflows.yamls.reading import InvalidYaml

POOL_PATHS = (("controlPlane",), ("workers", "*"))
PATCHES_KEY = "strategicPatches"


def expand_shorthands(
    root: YamlNode, folder: Path, mistakes: list[str], sources: PatchSources | None = None
) -> YamlNode:
    """Return the config file's YAML with its `defaults` applied to every pool, and every Talos patch converted to text.

    Patch files are looked up relative to `folder`. Each invalid patch is reported once in `mistakes`. The patches in
    their original form are added to `sources`.
    """
    defaults = root.entries("defaults")
    reader = _PatchReader(folder, mistakes)
    by_pool = sources.by_pool if sources else {}

    def expand_pool(cluster: YamlNode, pool: YamlNode) -> YamlNode:
        pool = _with_defaults(pool, defaults)
        key = cluster.text("namespace") or "default", cluster.text("name"), pool.text("name")
        return reader.expand_patches(pool, by_pool.setdefault(key, []))

    def expand_cluster(cluster: YamlNode) -> YamlNode:
        for path in POOL_PATHS:
            cluster = _apply_at(cluster, path, partial(expand_pool, cluster))
        return cluster

    root = _apply_at(root, ("defaults",), lambda pool: reader.expand_patches(pool, sources=[]))
    return _apply_at(root, ("clusters", "*"), expand_cluster)


def _with_defaults(pool: YamlNode, defaults: dict[str, YamlNode]) -> YamlNode:
    """Return the pool merged over the defaults.

    Its own values win, and its patches follow the default ones, in the order Talos applies them.
    """
    if not isinstance(pool.value, dict):
        return pool
    values = pool.value
    patches = values.get(PATCHES_KEY)
    if patches and PATCHES_KEY in defaults and isinstance(patches.value, list):
        values = values | {PATCHES_KEY: YamlNode(defaults[PATCHES_KEY].items() + patches.items(), patches.place)}
    return YamlNode(defaults | values, pool.place)


def _apply_at(node: YamlNode, path: tuple[str, ...], change: Callable[[YamlNode], YamlNode]) -> YamlNode:
    """Return a copy with `change` applied at `path`, where `*` means every list item.

    A missing path changes nothing.
    """
    if not path:
        return change(node)
    key, *rest = path
    if key == "*" and isinstance(node.value, list):
        return YamlNode([_apply_at(item, tuple(rest), change) for item in node.value], node.place)
    if isinstance(node.value, dict) and key in node.value:
        return YamlNode(node.value | {key: _apply_at(node.value[key], tuple(rest), change)}, node.place)
    return node


class _PatchReader:
    """A reader that parses and validates each patch once, however many pools share it."""

    def __init__(self, folder: Path, mistakes: list[str]) -> None:
        self._folder = folder
        self._mistakes = mistakes
        # The key is the identity of the patch's node, and the Talos version for which the patch was validated.
        self._cache: dict[tuple[int, str], PatchSource] = {}

    def expand_patches(self, pool: YamlNode, sources: list[PatchSource]) -> YamlNode:
        """Return the pool with its versions and its patches as text. Append the patches to `sources`."""

        def to_text_node(entry: YamlNode) -> YamlNode:
            talos_version = pool.text("talosVersion")
            key = id(entry), talos_version
            if key not in self._cache:
                self._cache[key] = self._read_and_validate(entry, talos_version)
            sources.append(self._cache[key])
            return YamlNode(self._cache[key].text, entry.place)

        # YAML reads `1.10` as a number. With its original text, the error says that the leading v is missing.
        for name in ("version", "talosVersion"):
            pool = _apply_at(pool, (name,), lambda node: YamlNode(node.raw_text, node.place) if node.raw_text else node)
        return _apply_at(pool, (PATCHES_KEY, "*"), to_text_node)

    def _read_and_validate(self, entry: YamlNode, talos_version: str) -> PatchSource:
        """Read a patch and report its mistakes. An unreadable patch is returned as an empty one."""
        source = PatchSource("", entry.place, ())
        try:
            source = read_patch(entry, self._folder)
        except InvalidYaml as error:
            self._report(error.place, f"the patch is not YAML: {error}")
        except OverLimit as error:
            self._report(error.place, f"the patch is {error}")
        except (OSError, UnicodeDecodeError) as error:
            reason = error.strerror if isinstance(error, OSError) else "not UTF-8 text"
            self._report(entry.place, f"{self._folder / entry.text('file')} cannot be read ({reason})")
        else:
            if not source.documents or source.documents[0].value == []:
                self._report(entry.place, "the patch is empty")

        for document in source.documents:
            for node, fault in find_patch_faults(document, talos_version):
                self._report(node.place, fault)
        return source

    def _report(self, place: SourceLocation, text: str) -> None:
        line = f"{place.path}:{place.line}: {text}"
        if line not in self._mistakes:
            self._mistakes.append(line)

"""Expansion of the config file's shorthands: pool `defaults`, and patches given as mappings or files."""

from collections.abc import Callable
from functools import partial
from pathlib import Path

from guards.judge.talos.patches import faults
from workflows.site.patch_source import PatchSource, PatchSources, read_patch
from workflows.yamls.input_files import OverLimit
from workflows.yamls.located import Node, Place
from workflows.yamls.reading import NotYaml

POOLS = (("controlPlane",), ("workers", "*"))
PATCHES = "strategicPatches"


def written_out(root: Node, folder: Path, mistakes: list[str], sources: PatchSources | None = None) -> Node:
    """Return the config file's YAML with its `defaults` applied to every pool, and every Talos patch converted to text.

    Patch files are looked up relative to `folder`. Each invalid patch is reported once in `mistakes`. The patches in
    their original form are added to `sources`.
    """
    defaults, patches = root.entries("defaults"), _Patches(folder, mistakes)
    by_pool = sources.by_pool if sources else {}

    def completed(cluster: Node, pool: Node) -> Node:
        pool = _with_defaults(pool, defaults)
        key = cluster.text("namespace") or "default", cluster.text("name"), pool.text("name")
        return patches.as_text(pool, by_pool.setdefault(key, []))

    def with_pools(cluster: Node) -> Node:
        for path in POOLS:
            cluster = _changed(cluster, path, partial(completed, cluster))
        return cluster

    return _changed(
        _changed(root, ("defaults",), lambda pool: patches.as_text(pool, [])), ("clusters", "*"), with_pools
    )


def _with_defaults(pool: Node, defaults: dict[str, Node]) -> Node:
    """Return the pool merged over the defaults.

    Its own values win, and its patches follow the default ones, in the order Talos applies them.
    """
    if not isinstance(pool.value, dict):
        return pool
    own = pool.value
    patches = own.get(PATCHES)
    if patches and PATCHES in defaults and isinstance(patches.value, list):
        own = own | {PATCHES: Node(defaults[PATCHES].items() + patches.items(), patches.place)}
    return Node(defaults | own, pool.place)


def _changed(node: Node, path: tuple[str, ...], change: Callable[[Node], Node]) -> Node:
    """Return a copy with `change` applied at `path`, where `*` means every list item.

    A missing path changes nothing.
    """
    if not path:
        return change(node)
    key, *rest = path
    if key == "*" and isinstance(node.value, list):
        return Node([_changed(item, tuple(rest), change) for item in node.value], node.place)
    if isinstance(node.value, dict) and key in node.value:
        return Node(node.value | {key: _changed(node.value[key], tuple(rest), change)}, node.place)
    return node


class _Patches:
    """A reader that parses and validates each patch once, however many pools share it."""

    def __init__(self, folder: Path, mistakes: list[str]) -> None:
        self._folder, self._mistakes = folder, mistakes
        self._read: dict[tuple[int, str], PatchSource] = {}

    def as_text(self, pool: Node, sources: list[PatchSource]) -> Node:
        """Return a pool's YAML from the config file, with its versions converted to strings and each Talos patch
        inlined as text.

        The patches are also appended to `sources`.
        """

        def text(entry: Node) -> Node:
            key = id(entry), pool.text("talosVersion")
            if key not in self._read:
                self._read[key] = self._checked(entry, key[1])
            sources.append(self._read[key])
            return Node(self._read[key].text, entry.place)

        for name in ("version", "talosVersion"):  # report 1.10 as lacking its v, not as a number
            pool = _changed(pool, (name,), lambda node: Node(node.typed, node.place) if node.typed else node)
        return _changed(pool, (PATCHES, "*"), text)

    def _checked(self, entry: Node, talos_version: str) -> PatchSource:
        source = PatchSource("", entry.place, ())
        try:
            source = read_patch(entry, self._folder)
        except NotYaml as error:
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
            for node, fault in faults(document, talos_version):
                self._report(node.place, fault)
        return source

    def _report(self, place: Place, text: str) -> None:
        if (line := f"{place.path}:{place.line}: {text}") not in self._mistakes:
            self._mistakes.append(line)

"""What people may write shorter in a site file, written out: `defaults` of the pools, patches that are not text."""

from collections.abc import Callable
from pathlib import Path

from workflows import yamls
from workflows.located import Node
from workflows.reading import NotYaml, documents
from workflows.talos import faults

POOLS = (("clusters", "*", "controlPlane"), ("clusters", "*", "workers", "*"))
PATCHES = "strategicPatches"


def written_out(root: Node, folder: Path, mistakes: list[str]) -> Node:
    """The same with every pool complete and every patch as text. `folder`: where a patch's `file` is looked for.

    What is not a Talos configuration is added to `mistakes`, each once.
    """

    defaults = root.entries("defaults")

    def checked(pool: Node) -> Node:
        version = pool.text("talosVersion")
        return _changed(pool, (PATCHES, "*"), lambda patch: _as_text(patch, folder, version, mistakes))

    root = _changed(root, ("defaults",), checked)
    for path in POOLS:
        root = _changed(root, path, lambda pool: checked(_with_defaults(pool, defaults)))
    return root


def _with_defaults(pool: Node, defaults: dict[str, Node]) -> Node:
    """What the pool says itself wins; its patches come after those of the defaults, as Talos applies them."""
    if not isinstance(pool.value, dict):
        return pool
    own = pool.value
    patches = own.get(PATCHES)
    if patches and PATCHES in defaults and isinstance(patches.value, list):
        own = own | {PATCHES: Node(defaults[PATCHES].items() + patches.items(), patches.place)}
    return Node(defaults | own, pool.place)


def _changed(node: Node, path: tuple[str, ...], change: Callable[[Node], Node]) -> Node:
    """The same with what is at the path changed; `*` is every item of a list. What is not there is left out."""
    if not path:
        return change(node)
    key, *rest = path
    if key == "*" and isinstance(node.value, list):
        return Node([_changed(item, tuple(rest), change) for item in node.value], node.place)
    if isinstance(node.value, dict) and key in node.value:
        return Node(node.value | {key: _changed(node.value[key], tuple(rest), change)}, node.place)
    return node


def _as_text(patch: Node, folder: Path, talos_version: str, mistakes: list[str]) -> Node:
    try:
        text, found = _read(patch, folder)
        wrong = [(node.place, fault) for part in found for node, fault in faults(part, talos_version)]
        wrong += [] if found else [(patch.place, "the patch is empty")]
    except NotYaml as error:
        text, wrong = "", [(error.place, f"the patch is not YAML: {error}")]
    except (OSError, UnicodeDecodeError) as error:
        reason = error.strerror if isinstance(error, OSError) else "not UTF-8 text"
        text, wrong = "", [(patch.place, f"{folder / patch.text('file')} cannot be read ({reason})")]
    lines = (f"{place.path}:{place.line}: {text}" for place, text in wrong)
    mistakes += [each for each in lines if each not in mistakes]
    return Node(text, patch.place)


def _read(patch: Node, folder: Path) -> tuple[str, list[Node]]:
    """Its text, and the documents in it."""
    if patch.entries().keys() == {"file"}:
        path = folder / patch.text("file")
        text = path.read_text(encoding="utf-8")
        return text, list(documents(text, str(path)))
    if isinstance(patch.value, str):
        return patch.value, list(documents(patch.value, patch.place.path, patch.place.line - (not patch.block)))
    return yamls.dump(patch.plain()), [patch]

"""One entry of `strategicPatches` as the user wrote it: text, a mapping, a list of operations or a file."""

from dataclasses import dataclass, field
from pathlib import Path

from workflows.yamls import plain as yamls
from workflows.yamls.input_files import BOM, ReadFile, parse
from workflows.yamls.located import SourceLocation, YamlNode

KEEP_BOM_KEY = "keepBom"
"""The key beside `file` that keeps the file's byte order mark (BOM) in the patch, as earlier releases did."""


@dataclass(frozen=True, slots=True)
class PatchSource:
    """A Talos patch with its location in the config file and its parsed YAML, for error messages."""

    text: str
    """The Talos patch text that `export` writes.

    The Talos providers compare it byte by byte, so any change replaces machines.
    """
    place: SourceLocation
    documents: tuple[YamlNode, ...]
    serialized: bool = False
    """True if the user wrote the patch as a YAML mapping or list, so that `text` was generated from it."""
    dropped_bom: bool = False
    """True if the file starts with a byte order mark that was dropped from the text."""


@dataclass(frozen=True, slots=True)
class PatchSources:
    """All Talos patches of the config file, as the user wrote them.

    These are ignored when two `Site` objects are compared, so that writing the same patch differently does not make the
    configs unequal.
    """

    by_pool: dict[tuple[str, str, str], list[PatchSource]] = field(default_factory=dict, compare=False)
    """Each pool's Talos patches as the user wrote them, keyed by (namespace, cluster, pool)."""


def read_patch(entry: YamlNode, folder: Path, read_file: ReadFile) -> PatchSource:
    """Read one `strategicPatches` entry.

    Raises InvalidYaml or InputLimitExceeded, and for a file also OSError or UnicodeDecodeError.
    """
    keys = entry.entries()
    keep_bom = keys[KEEP_BOM_KEY].value if KEEP_BOM_KEY in keys else False
    is_file_reference = keys.keys() - {KEEP_BOM_KEY} == {"file"} and isinstance(keep_bom, bool)
    if is_file_reference:
        path = folder / entry.text("file")
        content = read_file(path)
        text = (BOM if keep_bom else "") + content.removeprefix(BOM)
        dropped_bom = content.startswith(BOM) and not keep_bom
        return PatchSource(text, entry.place, tuple(parse(text, str(path))), dropped_bom=dropped_bom)

    if isinstance(entry.value, str):
        # The text of a block scalar begins on the line after its `|`.
        lines_before = entry.place.line if entry.is_block else entry.place.line - 1
        documents = parse(entry.value, entry.place.path, lines_before)
        return PatchSource(entry.value, entry.place, tuple(documents))

    return PatchSource(yamls.dump(entry.to_python()), entry.place, (entry,), serialized=True)

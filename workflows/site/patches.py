"""Read the entries of `strategicPatches` as the user wrote them: text, a mapping, a list of operations or a file.

In a patch written as a YAML mapping, `off`, `010` and `1.10` become `false`, `8` and `1.1` when `export` writes it out
again. Talos itself would keep the original spelling in a text field, so `find_altered_scalars` detects such values.

The user must choose which value is meant. If `export` kept the spelling, it would change the patches of existing pools
and so replace their machines. It cannot always detect such a change from its earlier output.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from guards.judge.talos.patches import find_patch_faults
from guards.shared.located import SourceLocation, YamlNode
from guards.shared.yaml_reading import InvalidYaml
from workflows.yamls import plain as yamls
from workflows.yamls.input_files import BOM, InputLimitExceeded, ReadFile, parse
from workflows.yamls.mistakes import Mistake

KEEP_BOM_KEY = "keepBom"
"""The key beside `file` that keeps the file's byte order mark (BOM) in the patch, as earlier releases did."""

_NON_STRING_FIELDS = re.compile(
    r"permissions|mode|defaultMode|mtu|port|debug|persist|wipe|dhcp|ignore|rbac|stableHostname|insecureSkipVerify"
    r"|enabled|disabled|\w+Enabled|(allow|disable|rotate|skip)[A-Z]\w+"
)
"""Matches the Talos config fields that hold a boolean or number. There, spelling is free: `0o644` equals `420`."""
_STRING_MAP_FIELDS = re.compile(
    r"sysctls|sysfs|env|environment|params|\w*([Ll]abels|[Aa]nnotations|Taints|Args|Headers|Tags)"
)
"""Matches the names of Talos config maps, such as `sysctls` or `nodeLabels`, whose values are all strings."""


@dataclass(frozen=True, slots=True)
class PatchSource:
    """A Talos patch with its location in the config file and its parsed YAML, for error messages."""

    text: str  # what `export` writes; the Talos providers compare it byte by byte, so any change replaces machines
    place: SourceLocation
    documents: tuple[YamlNode, ...]
    serialized: bool = False  # the user wrote a YAML mapping or list, so `text` was generated from it
    dropped_bom: bool = False  # the file starts with a byte order mark that was dropped from the text


@dataclass(frozen=True, slots=True)
class PatchSources:
    """Each pool's patches as the user wrote them, by (namespace, cluster, pool).

    Comparing two Sites ignores them, so that writing the same patch differently does not make the configs unequal.
    """

    by_pool: dict[tuple[str, str, str], list[PatchSource]] = field(default_factory=dict, compare=False)


class PatchReader:
    """A reader that parses and validates each patch once, however many pools share it."""

    def __init__(self, folder: Path, mistakes: list[Mistake], read_file: ReadFile) -> None:
        self._folder = folder
        self._read_file = read_file
        self._mistakes = mistakes
        # The key is the identity of the patch's node, and the Talos version for which the patch was validated.
        self._cache: dict[tuple[int, str], PatchSource] = {}

    def read(self, entry: YamlNode, talos_version: str) -> PatchSource:
        """Return the patch for one entry of `strategicPatches`, validated for this Talos version."""
        key = id(entry), talos_version  # a patch from `defaults` is the same node in every pool
        if key not in self._cache:
            self._cache[key] = self._read_and_validate(entry, talos_version)
        return self._cache[key]

    def _read_and_validate(self, entry: YamlNode, talos_version: str) -> PatchSource:
        """Read a patch and report its mistakes. An unreadable patch is returned as an empty one."""
        source = PatchSource("", entry.place, ())
        try:
            source = _read_patch(entry, self._folder, self._read_file)
        except InvalidYaml as error:
            self._report(error.place, f"the patch is not YAML: {error}")
        except InputLimitExceeded as error:
            self._report(error.place, f"the patch is {error}")
        except OSError as error:
            self._report(entry.place, f"{self._folder / entry.text('file')} cannot be read ({error.strerror})")
        else:
            if not source.documents or source.documents[0].value == []:
                self._report(entry.place, "the patch is empty")

        for document in source.documents:
            for node, fault in find_patch_faults(document, talos_version):
                self._report(node.place, fault)
        return source

    def _report(self, place: SourceLocation, text: str) -> None:
        mistake = Mistake(place, text)
        if mistake not in self._mistakes:
            self._mistakes.append(mistake)


def _read_patch(entry: YamlNode, folder: Path, read_file: ReadFile) -> PatchSource:
    """Read one entry. Raises InvalidYaml or InputLimitExceeded, and for a file also OSError."""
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


@dataclass(frozen=True, slots=True)
class AlteredScalar:
    """An unquoted value whose spelling would change."""

    place: SourceLocation
    dotted_path: str
    original_text: str
    serialized_text: str


def find_altered_scalars(document: YamlNode) -> Iterator[AlteredScalar]:
    """Yield the unquoted values of a patch that serializing would change, as it turns `off` into `false`."""
    if document.entries():
        yield from _find_altered_below(document, ())

    # A patch that is a list consists of JSON6902 operations.
    for operation in document.items():
        if value := operation.at("value"):
            yield from _find_altered_below(value, _mapping_keys(operation.text("path")))


def _mapping_keys(json_pointer: str) -> tuple[str, ...]:
    """Return a path's keys without its list positions: `/machine/files/0` gives `machine` and `files`."""
    keys = []
    for segment in json_pointer.split("/"):
        is_list_position = segment == "-" or segment.isdecimal()  # `-` is the end of a list
        if segment and not is_list_position:
            keys.append(segment)
    return tuple(keys)


def _find_altered_below(node: YamlNode, keys: tuple[str, ...]) -> Iterator[AlteredScalar]:
    for key, child in node.entries().items():
        yield from _find_altered_below(child, (*keys, key))
    for child in node.items():
        yield from _find_altered_below(child, keys)

    if node.raw_text and not _is_non_string_field(keys):
        # YAML can end a lone scalar with the line `...`, which is not part of the value.
        serialized = yamls.dump(node.value).splitlines()[0]
        if serialized != node.raw_text:
            yield AlteredScalar(node.place, ".".join(keys), node.raw_text, serialized)


def _is_non_string_field(keys: tuple[str, ...]) -> bool:
    """Return whether Talos reads the field at this path as a boolean or a number."""
    key = keys[-1] if keys else ""
    parent = keys[-2] if len(keys) > 1 else ""
    return bool(_NON_STRING_FIELDS.fullmatch(key)) and not _STRING_MAP_FIELDS.fullmatch(parent)

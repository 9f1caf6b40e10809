"""GitOps trees defined in one file each, with broken variants ("twins") marked beside the lines that they change.

`=== PATH < PART … OLD=NEW` begins a file made of layouts/PART.part. `=== PATH #~ TWIN` begins a file that only the twin
has. `=== without TWIN …` drops twins that the parts define but that are harmless in this tree.

`line #~ TWIN: other` replaces the line in that twin (with an empty one if nothing follows the colon), and the twin's
rule must report it. `line #^ TWIN` marks the reported line if it is a different one. `line #! RULE` marks a finding
that the clean tree has too.

A twin is named `RULE` or `RULE.VARIANT`. The marks are not written to the files.
"""

import re
from dataclasses import dataclass, field
from pathlib import Path

FOLDER = Path(__file__).parent / "layouts"
_MARK = re.compile(r"(?:^|\s+)#([~^!]) ([\w.-]+)(?:: ?(.*?))?(?=\s+#[~^!] |$)")


@dataclass
class Twin:
    lines: dict[tuple[str, int], str] = field(default_factory=dict)
    """The lines that this broken variant substitutes in the clean GitOps tree, by file path and line number."""
    expected: set[tuple[str, int]] = field(default_factory=set)
    files: set[str] = field(default_factory=set)


@dataclass
class Layout:
    name: str
    files: dict[str, list[str]] = field(default_factory=dict)
    twins: dict[str, Twin] = field(default_factory=dict)
    known: set[tuple[str, str, int]] = field(default_factory=set)
    """The rule, path and line of each finding that `verify` is expected to report even for the unbroken tree."""

    def written(self, folder: Path, twin: str = "") -> Path:
        """Write the clean tree, or its broken variant `twin`, into the folder and return the folder."""
        change = self.twins[twin] if twin else Twin()
        only = {path for each in self.twins.values() for path in each.files} - change.files
        for path in self.files.keys() - only:
            lines = [change.lines.get((path, i), line) for i, line in enumerate(self.files[path], start=1)]
            target = folder / path.partition("@")[0]
            target.parent.mkdir(parents=True, exist_ok=True)
            target.write_text("\n".join(lines) + "\n")
        return folder

    def expected(self, twin: str) -> list[tuple[str, int]]:
        found = self.twins[twin].expected or set(self.twins[twin].lines)
        known = {(path, line) for rule, path, line in self.known if rule == twin.partition(".")[0]}
        return sorted({(path.partition("@")[0], line) for path, line in found} | known)


def read(path: Path) -> Layout:
    layout = Layout(path.stem)
    current = ""
    without: list[str] = []
    for line in path.read_text().splitlines():
        if line.startswith("=== without "):
            without = line.split()[2:]
        elif line.startswith("=== "):
            current = _begin(layout, line)
        elif current:
            _add(layout, current, line)
    for name in without:
        del layout.twins[name]
    return layout


def _begin(layout: Layout, line: str) -> str:
    head, _, twin = line[4:].partition(" #~ ")
    path, _, parts = head.partition(" < ")
    path = f"{path}@{twin}" if twin else path  # each twin may have its own version of a file
    layout.files[path] = []
    if twin:
        layout.twins.setdefault(twin, Twin()).files.add(path)
    words = parts.replace("< ", "").split()
    old, new = next((word.split("=") for word in words if "=" in word), ("\0", ""))
    for part in (word for word in words if "=" not in word):
        for each in ["---"] * bool(layout.files[path]) + (FOLDER / f"{part}.part").read_text().splitlines():
            _add(layout, path, each.replace(old, new))
    return path


def _add(layout: Layout, path: str, line: str) -> None:
    marks = list(_MARK.finditer(line))
    plain = line[: marks[0].start()] if marks else line
    layout.files[path].append(plain)
    here = path, len(layout.files[path])
    indent = plain[: len(plain) - len(plain.lstrip())]
    for sign, name, other in (mark.groups() for mark in marks):
        if sign == "!":
            layout.known.add((name, *here))
            continue
        twin = layout.twins.setdefault(name, Twin())
        if sign == "^":
            twin.expected.add(here)
        else:
            twin.lines[here] = indent + other if other else ""


LAYOUTS = {each.name: each for each in map(read, sorted(FOLDER.glob("*.layout")))}

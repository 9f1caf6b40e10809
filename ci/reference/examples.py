"""Render docs/examples.md, the index of the folder examples/."""

import ast
from pathlib import Path

from ci.reference.commands import table

ROOT = Path(__file__).parents[2]
INTRODUCTION = """\
# Examples

<!-- Generated from the files in examples/ by `python -m ci.reference`. -->

These files are in the folder `examples/` of the repository.
"""


def example_index() -> str:
    """Return the page, with the first line of each example's docstring or README."""
    rows = []
    for path in sorted(ROOT.glob("examples/**/*.py")):
        if docstring := ast.get_docstring(ast.parse(path.read_text(encoding="utf-8"))):
            summary = docstring.partition("\n\n")[0].replace("\n", " ")
            rows.append((_link(path.stem, path), summary))
    for path in sorted(ROOT.glob("examples/*/README.md")):
        title = path.read_text(encoding="utf-8").partition("\n")[0].removeprefix("# ")
        rows.append((_link(path.parent.name, path), f"{title}."))
    return f"{INTRODUCTION}\n{table(('Example', 'What it shows'), rows)}\n"


def _link(name: str, path: Path) -> str:
    return f"[{name.replace('_', ' ').capitalize()}](../{path.relative_to(ROOT).as_posix()})"

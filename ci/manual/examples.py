"""Show the files of examples/ as pages, so that the site needs no forge for them."""

import re
from pathlib import Path

LANGUAGES = {".py": "python", ".yaml": "yaml", ".sh": "sh"}
FULL_WIDTH = "---\nhide: [toc]\n---\n"


def is_example(path: Path) -> bool:
    """Return whether the site has a page for this path of the repository."""
    return path == Path("rollout.yaml") or (path.is_relative_to("examples") and path.suffix in LANGUAGES)


def write_example(root: Path, path: Path, folder: Path) -> None:
    """Write the page of an example into `folder`. Its path is that of the file, followed by `.md`."""
    source = (root / path).read_text(encoding="utf-8")
    fence = "```" + max(re.findall("`+", source), key=len, default="")  # longer than any fence in the file
    page = folder / f"{path}.md"
    page.parent.mkdir(parents=True, exist_ok=True)
    block = f"{fence}{LANGUAGES[path.suffix]}\n{source.rstrip()}\n{fence}"
    page.write_text(f"{FULL_WIDTH}# {path.as_posix()}\n\n{block}\n", encoding="utf-8")

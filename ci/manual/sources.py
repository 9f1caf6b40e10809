"""Copy the pages into a folder for the generator. They keep their paths, so that links between them stay as written."""

import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import unquote, urlsplit

from ci.manual.dialect import FORGE, translated
from ci.manual.examples import is_example, write_example

PAGES = ("*.md", "docs/**/*.md", "ci/**/*.md", "examples/*/README.md")
DIAGRAM = re.compile(r"^```mermaid\n(.*?)^```$", re.MULTILINE | re.DOTALL)


class BrokenLink(Exception):
    """A page links to a file that is not in the repository."""


def stage(root: Path, folder: Path, files_url: str | None) -> None:
    """Write the pages of `root` and their pictures into `folder`. `files_url` is where the forge shows other files."""
    for pattern in PAGES:
        for page in sorted(root.glob(pattern)):
            copy = folder / page.relative_to(root)
            copy.parent.mkdir(parents=True, exist_ok=True)
            text = page.read_text(encoding="utf-8")
            for kind, link in sorted(set(_local_links(text))):
                target = _target(root, page, link)
                if kind == "image":
                    (folder / target).parent.mkdir(parents=True, exist_ok=True)
                    shutil.copyfile(root / target, folder / target)
                elif is_example(target):
                    write_example(root, target, folder)
                    text = text.replace(f"]({link})", f"]({urlsplit(link).path}.md)")
                elif target.suffix != ".md":  # the generator checks the links between pages
                    text = _to_forge(text, link, target, files_url)
            text = translated(_with_drawn_diagrams(text, copy))
            copy.write_text(text, encoding="utf-8")


def _local_links(text: str) -> Iterator[tuple[str, str]]:
    """Yield the token type and the address of each link or image that names a file of the repository."""
    for block in FORGE.parse(text):
        for token in block.children or []:
            link = str(token.attrs.get("href") or token.attrs.get("src") or "")
            if urlsplit(link).path and not urlsplit(link).scheme:
                yield token.type, link


def _target(root: Path, page: Path, link: str) -> Path:
    """Return the linked file's path in the repository."""
    address = urlsplit(link)
    target = (page.parent / unquote(address.path)).resolve()
    if not target.exists() or not target.is_relative_to(root):
        raise BrokenLink(f"{page.relative_to(root)} links to {link}, which is not in the repository")
    if target.suffix != ".md" and not re.fullmatch(r"(L\d+(-L\d+)?)?", address.fragment):
        raise BrokenLink(f"{page.relative_to(root)} links to {link}, but only a page has headings")
    return target.relative_to(root)


def _to_forge(text: str, link: str, target: Path, files_url: str | None) -> str:
    """Point a link at the forge. If no forge is known, keep only its label."""
    if files_url is None:
        return re.sub(rf"\[([^\[\]]*)\]\({re.escape(link)}\)", r"\1", text)
    _, sign, lines = link.partition("#")
    return text.replace(f"]({link})", f"]({files_url}/{target.as_posix()}{sign}{lines})")


def _with_drawn_diagrams(text: str, copy: Path) -> str:
    """Draw each Mermaid diagram into a file beside `copy`. It links to itself, so that a phone can enlarge it."""
    try:
        import mmdr
    except ImportError:  # scripts/install leaves it out on musl, where the site shows a diagram's source
        return text
    for number, diagram in enumerate(DIAGRAM.finditer(text), start=1):
        picture = copy.with_name(f"{copy.stem}-{number}.svg")
        picture.write_text(mmdr.render(diagram[1]).svg(), encoding="utf-8")
        text = text.replace(diagram[0], f"[![Diagram]({picture.name})]({picture.name})")
    return text

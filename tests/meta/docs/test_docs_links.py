"""The manual's paths that the program prints lead to a page."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from ci.manual.dialect import FORGE, anchors
from tests.meta.docs.test_docs import MANUAL, ROOT

pytestmark = pytest.mark.thorough

SOURCES = ("guards/**/*.py", "workflows/**/*.py", "examples/**/*.py", "overlay/**/*.yaml", "*.json", "*.y*ml")


def printed_links() -> Iterator[tuple[str, str]]:
    """Yield the page and anchor of each path under docs/ in the source, the examples and the generated files."""
    for pattern in SOURCES:
        for path in ROOT.glob(pattern):
            yield from re.findall(r"\bdocs/([\w-]+\.md)(?:#([\w-]+))?", path.read_text(encoding="utf-8"))


@pytest.mark.parametrize(("name", "anchor"), sorted(set(printed_links())))
def test_every_docs_link_that_the_tool_prints_leads_to_a_real_page(name: str, anchor: str) -> None:
    page = ROOT / "docs" / name
    assert page in MANUAL
    assert not anchor or anchor in dict(anchors(FORGE.parse(page.read_text(encoding="utf-8")))).values()


@pytest.mark.parametrize("page", MANUAL, ids=lambda page: page.name)
def test_title_of_each_documentation_page_starts_with_its_file_name(page: Path) -> None:
    title = page.read_text(encoding="utf-8").partition("\n")[0]
    assert title.lower().startswith(f"# {page.stem.replace('-', ' ')}")

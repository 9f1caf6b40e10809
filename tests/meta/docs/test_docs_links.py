"""The manual's paths that this release and earlier ones print still lead to a page."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from ci.manual.dialect import FORGE, anchors
from tests.meta.docs.test_docs import MANUAL, ROOT, STUBS

pytestmark = pytest.mark.thorough

SOURCES = ("guards/**/*.py", "workflows/**/*.py", "examples/**/*.py", "overlay/**/*.yaml", "*.json", "*.y*ml")
RELEASED = {
    "86dd1b7": "install notify storage",
    "de0afab": "argo-settings checks configuration enforce-setup fleet in-place install",
    "ca08c55c": "alerts compatibility gitops hooks hosts how-it-works providers python rules scheduling",
}
"""Release -> the pages that its messages and the file that `init` writes name. 5176d21 named none."""
RELEASED_PAGES = sorted({f"{name}.md" for names in RELEASED.values() for name in names.split()})
RELEASED_HEADINGS = (
    "checks.md#preconditions",
    "compatibility.md#argo-workflows",
    "gitops.md#protect-pools",
    "python.md#a-commit-that-undoes-itself",
    "python.md#change-the-exported-template",
    "python.md#serviceaccounts",
    "scheduling.md#fleets",
    "storage.md#a-database-on-single-replicas",
    "storage.md#how-to-wipe-a-disk",
    "storage.md#in-place-updates",
    "storage.md#many-databases-on-one-node",
    "storage.md#several-instances-on-one-node",
    "troubleshooting.md#a-stuck-mutex",
    "troubleshooting.md#give-up-a-host",
)
"""The headings that the messages, config files and schemas of any release link to."""


def printed_links() -> Iterator[tuple[str, str]]:
    """Yield the page and anchor of each path under docs/ in the source, the examples and the generated files."""
    for pattern in SOURCES:
        for path in ROOT.glob(pattern):
            yield from re.findall(r"\bdocs/([\w-]+\.md)(?:#([\w-]+))?", path.read_text(encoding="utf-8"))


@pytest.mark.parametrize(("name", "anchor"), sorted(set(printed_links())))
def test_every_docs_link_that_the_tool_prints_leads_to_a_real_page_and_not_to_a_redirect(
    name: str, anchor: str
) -> None:
    page = ROOT / "docs" / name
    assert page in MANUAL
    assert not anchor or anchor in dict(anchors(FORGE.parse(page.read_text(encoding="utf-8")))).values()


@pytest.mark.parametrize("name", RELEASED_PAGES)
def test_documentation_pages_that_earlier_releases_refer_to_still_exist(name: str) -> None:
    assert (ROOT / "docs" / name).exists()


@pytest.mark.parametrize("link", RELEASED_HEADINGS)
def test_headings_that_earlier_releases_refer_to_still_exist(link: str) -> None:
    name, anchor = link.split("#")
    assert anchor in dict(anchors(FORGE.parse((ROOT / "docs" / name).read_text(encoding="utf-8")))).values()


@pytest.mark.parametrize("stub", STUBS, ids=lambda page: page.name)
def test_each_redirect_page_in_the_docs_links_to_an_existing_page(stub: Path) -> None:
    (line,) = stub.read_text(encoding="utf-8").splitlines()
    targets = {ROOT / "docs" / name for name in re.findall(r"\]\(([\w-]+\.md)", line)}
    assert stub.name in RELEASED_PAGES
    assert targets
    assert targets <= set(MANUAL)


@pytest.mark.parametrize("page", MANUAL, ids=lambda page: page.name)
def test_title_of_each_documentation_page_starts_with_its_file_name(page: Path) -> None:
    title = page.read_text(encoding="utf-8").partition("\n")[0]
    assert title.lower().startswith(f"# {page.stem.replace('-', ' ')}")

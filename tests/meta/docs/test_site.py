"""The site shows what a forge shows, loads nothing from other hosts, and is not built with a broken link."""

import re
from pathlib import Path

import pytest

from ci.manual.__main__ import HERE, build
from ci.manual.dialect import FORGE, anchors, translated
from ci.manual.sources import stage
from tests.meta.docs.test_docs import MANUAL, PAGES, ROOT

FORGE_VARIABLES = {"GITHUB_SERVER_URL": "https://git.example.org", "GITHUB_REPOSITORY": "a/b", "GITHUB_SHA": "abc"}
BLOCKS = re.compile(r"</?(?:h[1-6]|ul|ol|li|pre|table|tr|blockquote|strong)\b")


def repository(folder: Path, readme: str) -> Path:
    (folder / "docs").mkdir(parents=True)
    (folder / "README.md").write_text(f"# Front\n\n{readme}\n")
    (folder / "docs/page.md").write_text("# Page\n\n## Same\n\n## Same\n")
    (folder / "tool.py").write_text("")
    return folder


def test_navigation_lists_every_page_of_the_manual() -> None:
    listed = re.findall(r"docs/\S+", (HERE / "zensical.yaml").read_text().partition("\nnav:")[2])
    assert [page.name for page in MANUAL if f"docs/{page.name}" not in listed] == []


def test_anchors_are_those_of_github() -> None:
    page = "# [G1]\n## 1. `--for`, or *not*\n## run_hook & [co](x.md)\n## G1\n```\n# no heading\n```\n"
    assert [anchor for _, anchor in anchors(FORGE.parse(page))] == ["g1", "1---for-or-not", "run_hook--co", "g1-1"]


@pytest.mark.deep
def test_every_page_has_the_structure_that_a_forge_shows_and_loads_only_its_own_files(tmp_path: Path) -> None:
    build(ROOT, tmp_path, FORGE_VARIABLES)
    for page in PAGES:
        path = page.relative_to(ROOT)
        html = (tmp_path / path.with_stem(path.stem.replace("README", "index")).with_suffix(".html")).read_text()
        text = re.sub(r"(?ms)^```mermaid$.*?^```$", "", page.read_text(encoding="utf-8"))
        article = html.partition("<article")[2].partition("</article>")[0]
        if text.startswith("# "):  # the generator gives the one-line pages a title
            assert BLOCKS.findall(article) == BLOCKS.findall(FORGE.render(text)), path
        assert re.findall(r'<(?:script|img|link rel="(?:stylesheet|preconnect)")[^>]*"https?:[^>]*', html) == [], path
        assert 'class="mermaid"' not in html, path


@pytest.mark.thorough
def test_links_lead_to_pages_or_to_the_forge(tmp_path: Path) -> None:
    root = repository(tmp_path / "root", "[page](docs/page.md#same-1) [tool](tool.py#L1) [folder](docs)")
    build(root, tmp_path / "site", FORGE_VARIABLES)
    links = set(re.findall(r'href="(.*?)"', (tmp_path / "site/index.html").read_text()))
    files = "https://git.example.org/a/b/blob/abc"
    assert {"docs/page.html#same-1", f"{files}/tool.py#L1", f"{files}/docs"} <= links

    build(root, tmp_path / "site", {})
    assert "tool.py" not in (tmp_path / "site/index.html").read_text()


@pytest.mark.thorough
@pytest.mark.parametrize(
    "link",
    [
        "docs/page.md#gone",
        "gone.py",
        *(pytest.param(link, marks=pytest.mark.deep) for link in ("docs/gone.md", "#gone", "tool.py#gone", "../root2")),
    ],
)
def test_broken_link_or_anchor_fails_the_build_and_is_named(
    link: str, tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "root2").mkdir()
    with pytest.raises(SystemExit) as failure:
        build(repository(tmp_path / "root", f"[text]({link})"), tmp_path / "site", {})
    assert link in re.sub(r"\x1b\[[\d;]*m", "", str(failure.value) + "".join(capfd.readouterr()))
    assert not (tmp_path / "site").exists()


def test_linked_example_becomes_a_page_with_its_whole_source(tmp_path: Path) -> None:
    root = repository(tmp_path / "root", "[the example](examples/hook.py#L1)")
    source = '"""Use it so:\n```\n[text](gone.md)\n```\n"""\n'
    (root / "examples").mkdir()
    (root / "examples/hook.py").write_text(source)
    stage(root, tmp_path / "pages", None)
    assert "[the example](examples/hook.py.md)" in (tmp_path / "pages/README.md").read_text()
    assert FORGE.parse((tmp_path / "pages/examples/hook.py.md").read_text())[-1].content == source


def test_bar_in_a_table_keeps_its_backslash_only_outside_code() -> None:
    assert translated("| A |\n|---|\n| `a\\|b` c\\|d |").endswith("| `a|b` c\\|d |")


def test_folder_with_other_files_is_not_replaced(tmp_path: Path) -> None:
    (tmp_path / "mine.txt").write_text("")
    with pytest.raises(SystemExit, match="not an earlier site"):
        build(ROOT, tmp_path, {})
    assert (tmp_path / "mine.txt").exists()

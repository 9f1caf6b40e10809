"""The release process: pinned GitHub Actions, and release notes that match the version."""

import os
import re
import runpy
import shutil
import subprocess
import sys
import tomllib
import zipfile
from email import message_from_string
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import yaml
from markdown_it import MarkdownIt
from packaging.requirements import Requirement

from guards import __version__

ROOT = Path(__file__).parents[2]
DEPENDENCIES = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"]
WORKFLOWS = [ROOT / "action.yml", *sorted(ROOT.glob(".github/workflows/*.yml"))]


@pytest.mark.parametrize("workflow", WORKFLOWS, ids=lambda path: path.name)
def test_every_github_action_is_pinned_to_a_commit_with_a_version_comment(workflow: Path) -> None:
    used = re.findall(r"uses: (.*)", workflow.read_text())
    assert used
    assert [each for each in used if not re.fullmatch(r"[\w/-]+@[0-9a-f]{40} # v\d+\.\d+\.\d+", each)] == []


def test_release_workflow_pushes_and_signs_the_image_before_it_publishes_the_wheel_and_the_manual() -> None:
    text = (ROOT / ".github/workflows/release.yml").read_text()
    steps = ("scripts/site", "cosign login", "release build", "cosign sign", "release publish", "deploy-pages")
    order = [text.index(each) for each in steps]
    assert order == sorted(order)


def test_each_attempt_of_a_release_builds_and_deploys_a_manual_of_its_own() -> None:
    """Artifacts outlive an attempt, but expire. If only failed jobs are repeated, the others keep their old number."""
    jobs = yaml.safe_load((ROOT / ".github/workflows/release.yml").read_text())["jobs"]
    inputs = {step.get("uses", "").partition("@")[0]: step.get("with") for step in jobs["manual"]["steps"]}
    name = inputs["actions/upload-pages-artifact"]["name"]
    assert "github.run_attempt" in name
    assert inputs["actions/deploy-pages"] == {"artifact_name": name}


def test_kubernetes_client_is_a_default_dependency() -> None:
    assert "kubernetes" in {each.partition(">")[0] for each in DEPENDENCIES}


@pytest.mark.parametrize("config", ["rollout.yaml", "ci/cluster/site/rollout.yaml"])
def test_the_example_configs_use_the_image_of_this_version(config: str) -> None:
    assert yaml.safe_load((ROOT / config).read_text())["image"]["tag"] == __version__


def notes(folder: Path, head: str, wanted: str) -> subprocess.CompletedProcess[str]:
    """Run scripts/notes in a tree whose CHANGELOG.md has `head` as the version's heading."""
    for name in ("scripts/notes", "guards/__init__.py"):
        (folder / name).parent.mkdir()
        shutil.copy(ROOT / name, folder / name)
    heads = "## Unreleased\n\nNext.", f"{head}\n\n- This.", "## 0.0.1 – 2025-01-01\n\nOld."
    (folder / "CHANGELOG.md").write_text("\n\n".join(heads))
    return subprocess.run([folder / "scripts/notes", wanted], capture_output=True, text=True, check=False)


def test_release_notes_are_the_changelog_section_of_the_version(tmp_path: Path) -> None:
    done = notes(tmp_path, f"## {__version__} – 2026-01-31", __version__)
    assert (done.returncode, done.stdout.strip(), done.stderr) == (0, "- This.", "")


def test_release_notes_fail_if_changelog_heading_has_no_date(tmp_path: Path) -> None:
    done = notes(tmp_path, f"## {__version__} – not released yet", __version__)
    assert (done.returncode, done.stdout) == (1, "")
    assert "CHANGELOG.md" in done.stderr


def test_release_notes_fail_while_the_readme_says_that_nothing_is_published(tmp_path: Path) -> None:
    (tmp_path / "README.md").write_text("**No release is published yet.**")
    done = notes(tmp_path, f"## {__version__} – 2026-01-31", __version__)
    assert (done.returncode, done.stdout) == (1, "")
    assert "README.md" in done.stderr


def test_release_notes_fail_if_tag_differs_from_package_version(tmp_path: Path) -> None:
    done = notes(tmp_path, "## 9.9.9 – 2026-01-31", "9.9.9")
    assert (done.returncode, done.stdout) == (1, "")
    assert __version__ in done.stderr


@pytest.mark.thorough
def test_uv_lock_uses_only_pypi_and_agrees_with_pyproject_and_the_image_requirements() -> None:
    text = (ROOT / "uv.lock").read_text()
    assert set(re.findall(r"://([^/]+)", text)) == {"pypi.org", "files.pythonhosted.org"}
    locked = {each["name"]: each for each in tomllib.loads(text)["package"]}
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    for line in (*DEPENDENCIES, *project["optional-dependencies"]["dev"]):
        wanted = Requirement(line)
        assert locked[wanted.name.lower()]["version"] in wanted.specifier, "run uv lock"
    image = re.findall(r"^([\w.-]+)==(\S+)", (ROOT / "ci/image/requirements.lock").read_text(), re.MULTILINE)
    assert image
    assert image == [(name, locked[name]["version"]) for name, _ in image]


def hatch_build(monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    interface = SimpleNamespace(MetadataHookInterface=object, BuildHookInterface=object)  # only builds have hatchling
    monkeypatch.setitem(sys.modules, "hatchling.metadata.plugin.interface", interface)
    monkeypatch.setitem(sys.modules, "hatchling.builders.hooks.plugin.interface", interface)
    return runpy.run_path(str(ROOT / "hatch_build.py"))


@pytest.mark.parametrize(
    ("platform", "tag", "has_cel"),
    [
        ("linux", "manylinux_2_28_x86_64", True),
        ("linux", "manylinux_2_17_x86_64", False),
        ("linux", "musllinux_1_2_x86_64", False),
        ("darwin", "macosx_14_0_arm64", True),
    ],
)
def test_package_depends_on_cel_expr_python_only_on_platforms_that_have_a_wheel_for_it(
    platform: str, tag: str, has_cel: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("packaging.tags.platform_tags", lambda: iter([tag]))
    monkeypatch.setattr(sys, "platform", platform)
    hook, metadata = hatch_build(monkeypatch)["Metadata"](), {"dependencies": DEPENDENCIES}
    hook.update(metadata)
    left_out = {Requirement(each).name for each in DEPENDENCIES if each not in metadata["dependencies"]}
    assert left_out == (set() if has_cel else {"cel-expr-python"})


@pytest.mark.parametrize(
    ("markdown", "expected"),
    [
        ("[a](docs/a.md#b) and [`c`](c.yaml)", "[a](URL/docs/a.md#b) and [`c`](URL/c.yaml)"),
        ('[![a](a.png "A")](a.md)', '[![a](URL/a.png?raw=true "A")](URL/a.md)'),
        ("[a](https://a.example/b) [c](#c) [d](mailto:d@a.example)", None),
        ("`a[0](b)`\n\n```python\nc[`0`](d)\n```", None),
    ],
)
def test_only_relative_links_and_images_are_rewritten_for_pypi(
    markdown: str, expected: str | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert hatch_build(monkeypatch)["with_absolute_links"](markdown, "URL") == (expected or markdown)


def addresses(markdown: str) -> list[str]:
    return re.findall(r'(?:href|src)="([^"]*)"', MarkdownIt().enable("table").render(markdown))


@pytest.mark.deep
@pytest.mark.cluster("tools")  # pip downloads the build backend
def test_the_description_in_a_released_wheel_links_to_the_files_of_the_repository(tmp_path: Path) -> None:
    files_url = "https://forge.example/owner/project/blob/v1/"
    build = [sys.executable, "-m", "pip", "wheel", "--quiet", "--no-deps", "--wheel-dir", tmp_path, ROOT]
    subprocess.run(build, check=True, env=os.environ | {"CAPI_ROLLOUT_FILES_URL": files_url.rstrip("/")})
    with zipfile.ZipFile(next(tmp_path.glob("*.whl"))) as wheel:
        metadata = message_from_string(wheel.read(f"capi_rollout-{__version__}.dist-info/METADATA").decode())

    description = str(metadata.get_payload())
    assert metadata["Description-Content-Type"] == "text/markdown"
    assert f"{files_url}docs/install.md" in addresses(description)
    assert [each for each in addresses(description) if not each.startswith(("https://", "#"))] == []
    assert description.replace(files_url, "").replace("?raw=true", "") == (ROOT / "README.md").read_text()

"""A user who has only a Python without CEL can follow the manual, and one who has both gets the one with CEL."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

from guards.checks.expression import CelMissing
from tests.meta.test_scripts import ROOT, program
from tests.support.export.examples import commands

WITH_CEL = (ROOT / ".python-version").read_text().strip()
_VARIABLES, INSTALL, *_ = commands("1. Build the CLI and the image")


@pytest.mark.parametrize(
    ("has_both", "installed"), [(True, f"install --python python{WITH_CEL} ."), (False, "install .")]
)
def test_install_command_installs_once_and_prefers_the_python_with_cel(
    has_both: bool, installed: str, tmp_path: Path
) -> None:
    program(tmp_path / "pipx", '[ "$2" != --python ] || command -v "$3" > /dev/null || exit 1\necho "$@"')
    if has_both:
        program(tmp_path / f"python{WITH_CEL}", ":")
    done = subprocess.run(["/bin/sh", "-ec", INSTALL], env={"PATH": str(tmp_path)}, capture_output=True, text=True)
    assert (done.returncode, done.stdout) == (0, f"{installed}\n")


def test_no_page_has_another_install_command() -> None:
    text = "\n".join(page.read_text(encoding="utf-8") for page in (*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md")))
    assert set(re.findall(r"pipx install[^`\n]*", text)) == {INSTALL}


def test_message_has_the_manuals_command_for_the_python_with_cel() -> None:
    assert commands("Without CEL", "compatibility.md") == [CelMissing.COMMAND]
    assert f"--python {WITH_CEL} " in CelMissing.COMMAND


def test_pre_commit_hook_takes_any_python_and_shows_its_warnings() -> None:
    (hook,) = yaml.safe_load((ROOT / ".pre-commit-hooks.yaml").read_text())
    assert "language_version" not in hook
    assert hook["verbose"] is True


def test_github_action_brings_the_python_with_cel() -> None:
    setup = yaml.safe_load((ROOT / "action.yml").read_text())["runs"]["steps"][0]
    assert setup["with"]["python-version"] == WITH_CEL


@pytest.mark.thorough
@pytest.mark.parametrize("has_both", [True, False])
def test_install_script_takes_a_newer_python_only_if_that_with_cel_is_missing(has_both: bool, tmp_path: Path) -> None:
    (tmp_path / "scripts").mkdir()
    shutil.copy(ROOT / ".python-version", tmp_path)
    uv = f"""case "$*" in
      "python find"*">={WITH_CEL}") echo /newer ;;
      "python find"*) exit {int(not has_both)} ;;
      sync*--check*) exit 1 ;;
      sync*) echo "$@" ;;
    esac"""
    program(tmp_path / "bin/uv", uv)
    command = [shutil.copy(ROOT / "scripts/install", tmp_path / "scripts"), "--user"]
    variables = {"HOME": str(tmp_path), "PATH": f"{tmp_path}/bin:/usr/bin:/bin"}
    done = subprocess.run(command, env=variables, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    assert re.findall(r"^sync|--python \S+", done.stdout) == (["sync"] if has_both else ["sync", "--python /newer"])
    assert ("without CEL" in done.stderr) != has_both


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("ci", "outcomes"), [pytest.param("false", (1, 1, 1), marks=pytest.mark.deep), ("true", (1, 0, 2))]
)
def test_only_a_failure_after_asking_for_a_missing_cel_is_skipped_and_never_in_ci(
    ci: str, outcomes: tuple[int, int, int], pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("CI", ci)
    pytester.makeconftest((ROOT / "tests/support/without_cel.py").read_text().replace("cel_expr_python", "no_cel"))
    pytester.makepyfile("""
        import contextlib
        def ask():
            with contextlib.suppress(ImportError):
                import no_cel
        def test_does_without(): ask()
        def test_needs_it(): assert ask()
        def test_is_broken(): assert False
    """)
    passed, skipped, failed = outcomes
    pytester.runpytest_subprocess().assert_outcomes(passed=passed, skipped=skipped, failed=failed)

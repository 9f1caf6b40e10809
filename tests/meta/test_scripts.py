"""Tests that scripts/install never writes to a symlinked .venv, and that the developer scripts are portable."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]


def program(path: Path, body: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{body}\n")
    path.chmod(0o755)


@pytest.mark.parametrize("matches_lock", [True, False])
@pytest.mark.thorough
def test_install_script_reuses_or_unlinks_a_symlinked_venv_but_never_modifies_its_target(
    matches_lock: bool, tmp_path: Path
) -> None:
    shared, venv = tmp_path / "shared", tmp_path / "clone/.venv"
    (tmp_path / "clone/scripts").mkdir(parents=True)
    install = shutil.copy(ROOT / "scripts/install", tmp_path / "clone/scripts")
    program(shared / "bin/python", f"exit {int(not matches_lock)}")
    program(tmp_path / "bin/uv", '[ "$1" != sync ] || mkdir -p "$UV_PROJECT_ENVIRONMENT/synced"')
    venv.symlink_to(shared)
    subprocess.run([install], env=os.environ | {"PATH": f"{tmp_path}/bin:{os.environ['PATH']}"}, check=True)
    assert [each.name for each in shared.iterdir()] == ["bin"]
    assert venv.is_symlink() == matches_lock
    assert (venv / "synced").exists() == (not matches_lock)


@pytest.mark.parametrize(
    "name",
    ["bench", "check", "demo", "dist", "export", "fix", "image", "install", "notes", "protos", "release", "site"],
)
def test_scripts_use_no_gnu_option_and_nothing_newer_than_bash_3(name: str) -> None:
    unportable = r"readlink -f|sed -i|install -D|grep -\w*P|stat -c|date -d|mapfile|declare -A|BASHPID|,,}|\^\^}|\|&"
    assert re.findall(unportable, (ROOT / "scripts" / name).read_text()) == []

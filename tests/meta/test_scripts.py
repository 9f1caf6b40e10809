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


PASSED = "=========== 10 passed in 1.00s ==========="


def run_with_stand_ins(folder: Path, cases: list[str], *switches: str) -> subprocess.CompletedProcess[str]:
    """Run scripts/test without real tests. `cases` are the branches of a shell `case` on pytest's arguments."""
    program(folder / ".venv/bin/python", "\n".join(['case "$*" in', *cases, f"*) echo '{PASSED}' ;;", "esac"]))
    program(folder / "scripts/install", ":")
    program(folder / "scripts/cluster", '[ "$1" = down ] && echo "the cluster is down"')
    program(folder / "bin/go", ":")
    (folder / "ci/cluster/talos-lab").mkdir(parents=True)
    command = [shutil.copy(ROOT / "scripts/test", folder / "scripts"), *switches]
    environment = os.environ | {"PATH": f"{folder}/bin:{os.environ['PATH']}"}
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)


def run_test_script(folder: Path, outputs: dict[str, tuple[str, int]], *switches: str) -> tuple[str, int]:
    """Run scripts/test without real tests, and return the counts of its last line and its exit code.

    `outputs` gives pytest's output and exit code for the first key that occurs in its arguments.
    """
    cases = [f"*'{words}'*) printf '%s\\n' '{text}'; exit {code} ;;" for words, (text, code) in outputs.items()]
    done = run_with_stand_ins(folder, cases, *switches)
    total = re.fullmatch(r"=+ (.*) in \d+\.\d\ds =+", done.stdout.splitlines()[-1])
    assert total, done.stdout + done.stderr
    return total[1], done.returncode


@pytest.mark.parametrize(
    ("first", "second", "total", "code"),
    [
        (("412 passed, 73 deselected in 2.40s", 0), ("301 passed, 2 skipped in 1.90s", 0), "713 passed, 2 skipped", 0),
        (("1 failed, 8 passed in 2.00s", 1), ("5 passed in 1.00s", 0), "1 failed, 13 passed", 1),
        (("5 passed in 1.00s", 0), ("1 failed, 8 passed in 2.00s", 1), "1 failed, 13 passed", 1),
        (("\x1b[32m\x1b[1m5 passed\x1b[0m\x1b[32m in 0.10s\x1b[0m", 0), ("5 passed in 1.00s", 0), "10 passed", 0),
        (("5 passed in 1.00s", 0), ("Fatal Python error: Segmentation fault", 139), "5 passed, 1 error", 1),
    ],
)  # fmt: skip
@pytest.mark.thorough
def test_test_script_ends_with_the_total_of_both_halves_and_counts_a_repeated_test_once(
    first: tuple[str, int], second: tuple[str, int], total: str, code: int, tmp_path: Path
) -> None:
    outputs = {"--last-failed": ("1 failed in 0.30s", 1), "pytest_cache/first": first, "pytest_cache/second": second}
    assert run_test_script(tmp_path, outputs) == (total, code)


@pytest.mark.thorough
def test_terminated_test_script_shows_how_far_each_part_got(tmp_path: Path) -> None:
    # The stand-in for the simulated rollouts hangs, and ends the script as a time limit would.
    hang = "*'worksteal tests/rollouts'*) echo '....  [ 74%]'; kill $PPID; exec sleep 60 ;;"
    done = run_with_stand_ins(tmp_path, [hang], "--cluster")
    assert done.returncode == 143
    assert "rollouts <==\n....  [ 74%]" in done.stdout


@pytest.mark.parametrize(
    ("outputs", "total", "code"),
    [
        ({}, "60 passed", 0),
        (
            {
                "--durations": (f"{PASSED}\n= 9000 passed, 41 skipped, 1 xfailed, 1 warning in 912.33s (0:15:12) =", 0),
                "loadgroup": ("==== 2 failed, 150 passed, 2 warnings, 1 error in 2400.01s (0:40:00) ====", 1),
                "not power_cut": ("======== 3 passed, 1 deselected, 2 errors in 700.10s (0:11:40) ========", 1),
            },
            "2 failed, 9183 passed, 41 skipped, 1 xfailed, 3 warnings, 3 errors",
            1,
        ),
        ({"worksteal tests/rollouts": ("Killed", 137)}, "50 passed, 1 error", 137),
    ],
)
@pytest.mark.thorough
def test_test_script_ends_with_the_total_of_all_parts_on_a_cluster(
    outputs: dict[str, tuple[str, int]], total: str, code: int, tmp_path: Path
) -> None:
    assert run_test_script(tmp_path, outputs, "--cluster") == (total, code)

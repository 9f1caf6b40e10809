"""The README is accurate: its commands run, except those that need a cluster or a network.

Its links are checked with the other docs.
"""

import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.meta.docs.test_docs import MANUAL

ROOT = Path(__file__).parents[3]
README = (ROOT / "README.md").read_text(encoding="utf-8")
SHELL = [line for block in re.findall(r"```sh\n(.*?)```", README, re.DOTALL) for line in block.splitlines() if line]
NEEDS_CLUSTER = ("kubectl", "scripts/test", "capi-rollout", "pipx", "docker", "python -m workflows")


def runnable() -> list[str]:
    return [line for line in SHELL if not line.startswith(NEEDS_CLUSTER)]


def persons_shell() -> dict[str, str]:
    """Return a new user's environment, without the project's virtualenv on PATH."""
    path = [each for each in os.environ["PATH"].split(":") if not Path(each, "ruff").exists()]
    return {key: value for key, value in os.environ.items() if key != "VIRTUAL_ENV"} | {"PATH": ":".join(path)}


def test_readme_begins_with_the_demo_and_test_commands() -> None:
    assert [line.split()[0] for line in SHELL[:2]] == ["scripts/demo", "scripts/test"]


@pytest.mark.thorough
def test_config_and_hook_of_the_readme_export_a_gate_with_the_hook_and_the_storage_step(tmp_path: Path) -> None:
    for language, name in (("yaml", "rollout.yaml"), ("python", "hooks.py")):
        (text,) = re.findall(rf"```{language}\n(.*?)```", README, re.DOTALL)
        assert len(text.splitlines()) <= 10
        (tmp_path / name).write_text(text)
    (export,) = (line for line in SHELL if " export " in line)
    environment = os.environ | {"PYTHONPATH": str(ROOT), "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}
    subprocess.run(["sh", "-ec", export], cwd=tmp_path, env=environment, check=True)
    template = (tmp_path / "overlay/management/argo-workflows/capi-rollout-workflowtemplate.yaml").read_text()
    assert "hook-after-machine-smoke-test" in template
    assert "hook-after-machine-storage-rook" in template
    assert (tmp_path / "overlay/management/capi-rollout/gate-policy.yaml").exists()


@pytest.mark.thorough
def test_plan_of_a_patch_upgrade_of_the_example_begins_as_shown(tmp_path: Path) -> None:
    def shell(script: str) -> str:
        environment = os.environ | {"PYTHONPATH": str(ROOT), "KUBECONFIG": str(tmp_path / "none")}
        return subprocess.check_output(["sh", "-ec", script], cwd=tmp_path, env=environment, text=True)

    commit = "git add -A; git -c user.name=a -c user.email=a@example.org commit -qm change"
    pools = shutil.copytree(ROOT / "overlay/management/homelab", tmp_path / "homelab")
    shell(f"git init -q; {commit}; git update-ref refs/remotes/origin/main HEAD")
    for path in pools.glob("*.yaml"):
        path.write_text(path.read_text().replace("version: v1.36.1", "version: v1.36.2"))
    shell(commit)
    (shown,) = re.findall(r"```text\n(.*?)```", README, re.DOTALL)
    (plan,) = (line for line in SHELL if "plan --git" in line)
    assert shell(plan.replace("capi-rollout", f"{shlex.quote(sys.executable)} -P -m workflows")).startswith(shown)


def test_readme_shows_the_commands_of_the_installation_page() -> None:
    page = (ROOT / "docs/install.md").read_text(encoding="utf-8")
    released, from_source = re.findall(r"```sh\n(.*?)\n```", page, re.DOTALL)[:2]
    assert released in README
    assert from_source in README


def test_readme_table_lists_every_docs_page() -> None:
    table = README.partition("## Documentation")[2]
    assert [page.name for page in MANUAL if f"](docs/{page.name})" not in table] == []


@pytest.mark.thorough
def test_readme_commands_run_and_demo_prints_the_output_shown() -> None:
    """Run the README's commands in order, in one shell, from the repository root.

    Files that they write must be identical to the committed ones.
    """
    shell = ["bash", "-exc", "\n".join(runnable())]
    done = subprocess.run(
        shell, cwd=ROOT, env=persons_shell(), capture_output=True, text=True, check=False, timeout=600
    )
    assert done.returncode == 0, f"{done.stdout}\n{done.stderr}"
    assert done.stderr.count("\n+ ") >= len(runnable()) - 1
    shown = re.findall(r"```\n(slow-nodes: .*?)```", README, re.DOTALL)
    assert [text in done.stdout for text in shown] == [True]

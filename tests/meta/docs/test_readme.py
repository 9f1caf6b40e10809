"""The README is accurate: its commands run, except those that need a cluster or a network.

Its links are checked with the other docs.
"""

import os
import re
import runpy
import subprocess
from pathlib import Path

import pytest
import yaml

from tests.meta.docs.test_docs import MANUAL
from tests.support.export.examples import commands
from workflows import Site
from workflows.safeguards import describe_disabled_safeguards

ROOT = Path(__file__).parents[3]
README = (ROOT / "README.md").read_text(encoding="utf-8")
SHELL = [line for block in re.findall(r"```sh\n(.*?)```", README, re.DOTALL) for line in block.splitlines() if line]
(SHORTEST_FILE,) = re.findall(r"```yaml\n(.*?)```", README, re.DOTALL)
NEEDS_CLUSTER = ("kubectl", "scripts/test", "capi-rollout", "pipx", "PLATFORMS=", "docker", "mkdir")


def runnable() -> list[str]:
    return [line for line in SHELL if not line.startswith(NEEDS_CLUSTER)]


def persons_shell() -> dict[str, str]:
    """Return a new user's environment, without the project's virtualenv on PATH."""
    path = [each for each in os.environ["PATH"].split(":") if not Path(each, "ruff").exists()]
    return {key: value for key, value in os.environ.items() if key != "VIRTUAL_ENV"} | {"PATH": ":".join(path)}


def test_readme_begins_with_the_demo_and_test_commands() -> None:
    assert [line.split()[0] for line in SHELL[:2]] == ["scripts/demo", "scripts/test"]


@pytest.mark.thorough
def test_python_block_works_with_the_example_config(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (block,) = re.findall(r"```python\n(.*?)```", README, re.DOTALL)
    (tmp_path / "readme.py").write_text(block)
    monkeypatch.chdir(ROOT)
    runpy.run_path(str(tmp_path / "readme.py"))["test_a_broken_daemon_set_costs_one_machine"]()


def test_first_config_of_the_readme_is_complete_and_has_no_safeguard_off() -> None:
    config = yaml.safe_load(SHORTEST_FILE)
    assert config.keys() == {"image", "bundle", "clusters"}
    assert list(describe_disabled_safeguards(Site.model_validate(config))) == []


def test_safeguards_page_has_the_opt_out_of_every_precondition() -> None:
    page = (ROOT / "docs/safeguards.md").read_text(encoding="utf-8")
    keys = Site.model_json_schema()["$defs"]["Preconditions"]["properties"].keys() - {"waive"}
    assert set(re.findall(r"(?m)^\| `preconditions\.(\w+)` ", page)) == keys


def test_readme_shows_the_commands_of_the_installation_page() -> None:
    assert "\n".join(commands("1. Build the CLI and the image")[1:]) in README
    assert commands("2. Install")[-1] in README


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

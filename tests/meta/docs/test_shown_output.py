"""docs/your-first-upgrade.md and docs/runbook.md show what the product prints.

Update the pages: UPDATE_GOLDEN=1 scripts/test --deep tests/meta/docs/test_shown_output.py. Then check that their
prose still fits.
"""

import os
import re
import shlex
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import pytest

from tests.meta.docs.failed_rollout import POOL, Homelab, new_installation
from tests.support.rollouts.harness import NEW

pytestmark = pytest.mark.thorough

ROOT = Path(__file__).parents[3]
OUTPUT = re.compile(r"(?:(?<=```text\n)|(?<=```diff\n)).*?(?=```)", re.DOTALL)
COMMAND = re.compile(r"```sh\n(.*)\n```")
MINUTE = 60
OLD = "v1.35.0"
AS_SIMULATED = {"homelab-control-plane": "cp", "homelab-workers": POOL, "replicas: 4": "replicas: 3", "v1.36.1": OLD}
"""The edits that turn the example's config file into that of the simulated cluster."""


def assert_shown(page: Path, outputs: list[str]) -> None:
    printed = [f"{output}\n" for output in outputs]
    if os.environ.get("UPDATE_GOLDEN") == "1":
        blocks = iter(printed)
        page.write_text(OUTPUT.sub(lambda _: next(blocks), page.read_text(encoding="utf-8")), encoding="utf-8")
    assert OUTPUT.findall(page.read_text(encoding="utf-8")) == printed


def diff_and_plan(repository: Path) -> list[str]:
    """Commit a patch upgrade of the simulated cluster. Return its diff, the export's warning, and the plan."""

    def shell(script: str) -> str:
        environment = os.environ | {"PYTHONPATH": str(ROOT), "KUBECONFIG": str(repository / "none")}
        environment["GIT_CONFIG_GLOBAL"] = os.devnull
        return subprocess.check_output(["sh", "-ec", script], cwd=repository, env=environment, text=True)

    def edit(old: str, new: str) -> None:
        config.write_text(config.read_text().replace(old, new))

    cli = f"{shlex.quote(sys.executable)} -P -m workflows"
    commit = "git add -A; git -c user.name=a -c user.email=a@example.org commit -qm change"
    config = Path(shutil.copy(ROOT / "rollout.yaml", repository))
    for in_example, in_simulation in AS_SIMULATED.items():
        edit(in_example, in_simulation)
    shell(f"git init -q; {cli} export; {commit}; git update-ref refs/remotes/origin/main HEAD")
    edit(f"version: {OLD}", f"version: {NEW}")
    diff = shell("git diff -U1 | grep -vE '^(diff|index|@@) '")
    exported = shell(f"{cli} export 2>&1 | grep -E '^(update|warning: this export) '; {commit}")
    arguments = "plan --git origin/main.."
    plan = shell(f"{cli} {arguments}")
    return [
        diff.rstrip(),
        f"$ capi-rollout export\n{exported.rstrip()}",
        f"$ capi-rollout {arguments}\n{plan.rstrip()}",
    ]


@pytest.mark.deep
def test_first_upgrade_shows_its_diff_and_the_output_of_each_command(tmp_path: Path) -> None:
    page, homelab = ROOT / "docs/your-first-upgrade.md", Homelab()
    submit, _update_addons = COMMAND.findall(page.read_text(encoding="utf-8"))
    for pool in ("cp", POOL):
        homelab.cluster.change_pool_spec(pool, version=NEW)
    homelab.cluster.advance(5)
    homelab.cluster.after(15 * MINUTE, homelab.type, "capi-rollout status --cluster homelab")
    assert homelab.submit(submit).exit == 0
    homelab.type("capi-rollout report --cluster homelab", paragraphs=1)
    status, report = (text for text in homelab.shown if text.startswith("$ "))
    assert_shown(page, [*diff_and_plan(tmp_path), status.partition("\n\n")[2], report])


def test_first_upgrade_updates_the_addons_with_the_version_that_it_has_rolled_out(tool: Callable[[str], str]) -> None:
    page = (ROOT / "docs/your-first-upgrade.md").read_text(encoding="utf-8")
    _, *arguments = shlex.split(COMMAND.findall(page)[-1])
    assert f"+  version: v{arguments[arguments.index('--to') + 1]} " in page
    # With --help, talosctl still rejects an unknown flag, and contacts nothing.
    assert subprocess.run([tool("talosctl"), *arguments, "--help"], capture_output=True, check=False).returncode == 0


@pytest.fixture
def homelab() -> Iterator[Homelab]:
    with new_installation() as installed:
        yield installed


@pytest.mark.deep
def test_runbook_shows_what_explain_prints_for_a_successor_that_stays_down(homelab: Homelab) -> None:
    homelab.git.commit(POOL, bad=(POOL, "never-ready"))
    homelab.cluster.advance(5)
    homelab.cluster.after(45 * MINUTE, partial(homelab.type, paragraphs=2), "capi-rollout explain --cluster homelab")
    assert homelab.submit("capi-rollout submit --cluster homelab").exit == 4
    assert [list(departure.machines) for departure in homelab.history.departures] == [["workers-1"]]
    assert_shown(ROOT / "docs/runbook.md", [text for text in homelab.shown if text.startswith("$ ")])

    homelab.cluster.advance(5 * MINUTE)
    homelab.git.commit(POOL)
    homelab.cluster.advance(MINUTE)
    after_correction = "capi-rollout submit --cluster homelab --scope workers --watch"
    assert after_correction in homelab.terminal.run("capi-rollout explain --cluster homelab").text
    assert homelab.submit(after_correction).exit == 0
    replaced = [machine for departure in homelab.history.departures for machine in departure.machines]
    assert replaced == ["workers-1", "workers-4", "workers-2", "workers-3"]

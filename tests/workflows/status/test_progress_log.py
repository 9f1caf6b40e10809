"""`submit --watch` without a terminal: two lines for each machine, the waits that last, and the failure once."""

import json
import os
import re
from dataclasses import replace
from pathlib import Path
from unittest.mock import patch

import pytest

from guards.core.verdict import Finding, Result
from guards.exits import Exit
from guards.output.ending import format_ending
from guards.shared.messages.remedies import Remedy, safe_remedy
from tests.workflows.status.watching import SECRET, Watched
from workflows.status.progress_log import ProgressLog

GOLDEN = Path(__file__).with_name("golden")
MOST_LINES = 31 - 1
"""The command also prints its kubeconfig context, which the simulation lacks."""


def assert_golden(name: str, text: str) -> None:
    if os.environ.get("UPDATE_GOLDEN") == "1":
        (GOLDEN / name).write_text(f"{text}\n", encoding="utf-8")
    assert f"{text}\n" == (GOLDEN / name).read_text(encoding="utf-8")
    assert len(text.splitlines()) <= MOST_LINES


def others(text: str) -> list[str]:
    """Return the lines between the start and the end that are not a machine's two, without their times."""
    return [line[9:] for line in text.splitlines()[3:-1] if not re.search("  (deleting$|up to date )", line)]


@pytest.mark.deep
def test_healthy_rollout_of_six_machines() -> None:
    output = Watched().submit_and_watch()
    assert (output.exit, others(output.text)) == (0, [])
    assert_golden("watch-healthy.txt", output.text)


@pytest.mark.thorough
def test_hook_that_fails_after_the_last_machine_shows_its_log_to_the_operator_alone() -> None:
    homelab = Watched()
    homelab.fail_after("workers-3")
    output = homelab.submit_and_watch()
    assert (output.exit, output.text.count("hook purge failed")) == (3, 1)
    assert_golden("watch-failed-hook.txt", output.text)

    explain = "capi-rollout explain --cluster homelab"
    assert f"  | connecting with {SECRET}\n" in homelab.terminal.run(explain).text
    assert SECRET in json.loads(homelab.terminal.run(f"{explain} -o json").stdout)["hookLog"]["lines"][1]
    objects = (each for kind in ("Event", "Lease", "Workflow") for each in homelab.cluster.records_of_kind(kind))
    stored = [(each.body, each.annotations) for each in objects]
    for published in (repr(stored), repr(homelab.shown)):
        assert "hook purge failed" in published
        assert SECRET not in published


@pytest.mark.deep
def test_outdated_machines_are_counted_once_cluster_api_has_marked_them() -> None:
    statuses = []
    with patch.object(ProgressLog, "new_entries", lambda _, status: statuses.append(status) or []):
        Watched("workers").submit_and_watch()
    marked = statuses[0]
    unmarked = marked.model_copy(
        update={"pools": [pool.model_copy(update={"updated": pool.replicas}) for pool in marked.pools]}
    )
    log = ProgressLog()
    texts = [entry.text for status in (unmarked, unmarked, marked, marked) for entry in log.new_entries(status)]
    assert texts == ["run-1  submitted", "run-1  outdated machines: 3 in workers"]

    with_extra_machine = marked.model_copy(
        update={"pools": [pool.model_copy(update={"updated": pool.updated + 1}) for pool in marked.pools]}
    )
    assert [entry.text for entry in ProgressLog().new_entries(with_extra_machine)] == texts[1:]


def long_wait(text: str) -> tuple[str, str]:
    """Return the only wait and its command, apart from the controller's back-off that follows any long hold."""
    wait, command, back_off, nudge = others(text)
    assert back_off.endswith("[back-off]")
    assert "capi-rollout/nudge" in nudge
    return wait, command


@pytest.mark.deep
def test_failing_check_is_printed_once_with_the_next_command() -> None:
    homelab = Watched("workers")
    homelab.check_passes = lambda: not 300 < homelab.cluster.seconds < 1500
    wait, command = long_wait(homelab.submit_and_watch().text)
    assert "check ceph does not pass" in wait
    assert command.strip() == "capi-rollout explain --cluster homelab"


@pytest.mark.deep
def test_approval_is_printed_once_it_is_due_with_its_command() -> None:
    homelab = Watched(canary=json.dumps({"": {"beforeWorkers": True}}))
    homelab.cluster.after(2400, lambda: homelab.cluster.runs[-1].approve())
    text = homelab.submit_and_watch().text
    wait, command = long_wait(text)
    assert wait.endswith("[approval]")
    assert command.split()[:2] == ["capi-rollout", "approve"]
    assert text.index("(3 of 3 in cp)") < text.index(wait)


@pytest.mark.deep
def test_closed_window_is_printed_once() -> None:
    wait, command = long_wait(Watched("workers", windows="00:20 6h").submit_and_watch().text)
    assert wait.endswith("[window]")
    assert command.strip() == "capi-rollout explain --cluster homelab"


@pytest.mark.deep
def test_blocked_drain_is_printed_once_with_its_cause() -> None:
    homelab = Watched("workers")
    machine = homelab.cluster.machine("workers-1")
    machine.plan = replace(machine.plan, drain=600)
    wait, command = others(homelab.submit_and_watch().text)
    assert wait.startswith("workers-1  still draining: ")
    assert "DrainingNode" in wait
    assert command.strip() == "kubectl -n default describe machines.cluster.x-k8s.io workers-1"


def test_ending_has_the_brake_first_each_further_cause_on_a_line_and_no_risky_command() -> None:
    remedies = (
        Remedy("wipe w-1", "kubectl delete machines.cluster.x-k8s.io w-1"),
        safe_remedy("repair w-1", "kubectl describe machines.cluster.x-k8s.io w-1"),
    )
    causes = Finding("G2", "2 are down; 1 allowed", "workers", remedies=remedies), Finding("", "\x1b[2Jw-2 is off")
    result = Result(Exit.REFUSED, "", commands=("kubectl annotate",), causes=causes)
    assert format_ending(result, explain_command="capi-rollout explain") == [
        "exit 3: workers: 2 are down",
        "",
        "What to do:",
        "  - Pause Cluster API, which keeps replacing machines:",
        "      kubectl annotate",
        "  - Repair w-1:",
        "      kubectl describe machines.cluster.x-k8s.io w-1",
        "  - For remedies that skip a safeguard or can lose data:",
        "      capi-rollout explain",
        "",
        "Details:",
        "  - 1 allowed",
        "  -  [2Jw-2 is off",
        "  - while paused, no replacement is created, until `capi-rollout release` ends the pause",
    ]

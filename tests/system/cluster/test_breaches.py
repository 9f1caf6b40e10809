"""Tests of budget violations and tolerated overlaps of replacements on the real Talos provider, and of the message in
`argo list`.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass

import pytest

from tests.system.cluster.stuck_machines.remediating import CONTROL_PLANE, annotate, born_late, machines, wait_for_word
from tests.system.cluster.support.labs import roll_and_submit
from tests.system.cluster.support.management import HOOK, LabFailed, Management, Run, wait_for, wait_for_lab
from tests.system.cluster.support.recording import Recording, is_ready, recording

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]


def hold(management: Management, lab: str, scope: str) -> None:
    """Add a pre-terminate hook to the scope's Machines, so that a deleted one stays until the hook is removed."""
    for machine in machines(management, lab, scope):
        management.patch("machines", machine["metadata"]["name"], {"metadata": {"annotations": {HOOK: ""}}})


def handover(management: Management, lab: str) -> tuple[Run, Recording, str]:
    """Run a control-plane rollout in which the next old Machine starts deleting before the previous new Node is Ready.

    The deletion is allowed to finish only once that Node is Ready.
    """
    with born_late(management, lab, 2) as seen:
        hold(management, lab, "control-plane")
        run = roll_and_submit(management, lab, "--scope", "control-plane", "--poll-interval", "10s", workers=False)
        run.pod("control-plane")
        wait_for("the end", lambda: release_gone(management, seen) and run.phase != "Running", 420, 1)
        return run.ended(), seen, run.last_log("control-plane")


@pytest.mark.plays.with_args(handover)
def test_run_succeeds_if_a_control_plane_machine_is_deleted_while_the_new_one_is_still_starting(
    played: tuple[Run, Recording, str],
) -> None:
    run, seen, log = played
    assert (run.exit, run.phase) == (0, "Succeeded"), run.message
    assert (1, 2) in seen.pairs["control-plane"]
    assert (0, 2) not in seen.pairs["control-plane"]
    assert "[G3]" in log
    assert {node["type"] for node in run.nodes("workers")} == {"Skipped"}, "they are not in its scope"


def release_gone(management: Management, seen: Recording) -> bool:
    """Let delayed Nodes become Ready once the next Machine is deleting, then remove its pre-terminate hook.

    Always return True.
    """
    mine = [m for m in seen.machines.values() if CONTROL_PLANE in m["metadata"]["labels"]]
    deleting = [m for m in mine if "deletionTimestamp" in m["metadata"]]
    for late in (m for m in mine if deleting and "lab.talos/node" in m["metadata"].get("annotations", {})):
        annotate(management, late["metadata"]["name"], node=None)
    if deleting and all(is_ready(m) for m in mine if m not in deleting):
        for machine in deleting:
            if HOOK in machine["metadata"].get("annotations", {}):
                management.run("kubectl", "annotate", "machine", machine["metadata"]["name"], f"{HOOK}-", check=False)
    return True


@dataclass(frozen=True)
class Breach:
    """A run that failed with a budget violation, with its `argo list` row, its log, and the name of the second
    unavailable Machine.
    """

    run: Run
    row: str
    lines: list[str]
    second: str = ""


def breach(management: Management, run: Run, step: str, second: str = "") -> Breach:
    run.ended(240)
    lines = [line for line in run.last_log(step).splitlines() if not line.startswith("time=")]
    verdict = next(line for line in lines if " exit 3: " in line)
    return Breach(run, management.run_list(run.name), [*lines[: lines.index(verdict)], verdict], second)


def told(played: Breach, rule: str = "") -> None:
    """Assert the exit code and status message common to all budget violations, and that `rule` is named."""
    run = played.run
    assert (run.phase, run.exit) == ("Failed", 3)
    assert run.message.removeprefix("main: Error (exit code 3): ")[:60] in played.row, "argo list shows the sentence"
    assert "Brake: kubectl -n default annotate " in run.message
    assert "while paused no replacement is created" in run.message
    assert played.second in run.message
    assert rule in run.message


def first_offence(lines: list[str], scope: str, what: str, limit: int = 1) -> str:
    """Return the first log line in which the scope's count of `what` exceeds `limit`."""
    for line in lines:
        match = re.search(rf" {scope}: .*{what} (\d+) \(", line)
        if match and int(match[1]) > limit:
            return line
    raise AssertionError(f"no line counts more than {limit} {what}: {lines}")


def judged_at_once(lines: list[str], offence: str) -> None:
    """Assert that the run failed in the first poll that saw the violation: all later lines have the same timestamp."""
    assert lines[-1].split()[0] == offence.split()[0]
    later = lines[lines.index(offence) + 1 : -1]
    assert all(line.split()[0] == offence.split()[0] for line in later)


def no_grace(management: Management, lab: str) -> Breach:
    with born_late(management, lab, 1) as seen:
        hold(management, lab, "control-plane")
        run = roll_and_submit(management, lab, "--scope", "control-plane", "--handover-grace", "0s", workers=False)
        wait_for(
            "the end", lambda: release_first(management, seen) and run.phase not in ("", "Pending", "Running"), 240
        )
    return breach(management, run, "control-plane")


@pytest.mark.plays.with_args(no_grace)
def test_deleting_one_machine_while_another_is_starting_fails_a_run_that_has_no_grace_period(played: Breach) -> None:
    told(played, "[G2]")
    judged_at_once(played.lines, first_offence(played.lines, "control-plane", "notReady"))


def release_first(management: Management, seen: Recording) -> bool:
    """Let only the first Machine finish deleting, so that the next deletion violates the budget. Always return True."""
    mine = [m for m in seen.machines.values() if CONTROL_PLANE in m["metadata"]["labels"]]
    new = [m for m in mine if HOOK not in m["metadata"].get("annotations", {})]
    return release_gone(management, seen) if not new else True


def late_nodes(management: Management, lab: str) -> Breach:
    """Run a rollout in which two new Nodes stay NotReady.

    Each old Machine finishes deleting only after the run has logged its deletion.
    """
    with born_late(management, lab, 2):
        hold(management, lab, "control-plane")
        run = roll_and_submit(management, lab, "--scope", "control-plane", workers=False)
        for word in ("deleting 1", "[G3]"):
            wait_for_word(management, run, "control-plane", word)
            let_go(management, lab)
        played = breach(management, run, "control-plane")
    if "[G2]" not in run.message and "[G5]" in run.message:
        raise LabFailed(f"the provider took half a minute to create a machine: {run.message}")
    return played


def let_go(management: Management, lab: str) -> None:
    """Remove the pre-terminate hook from the control-plane Machines that are being deleted."""
    for metadata in (machine["metadata"] for machine in machines(management, lab, "control-plane")):
        if "deletionTimestamp" in metadata:
            management.patch("machines", metadata["name"], {"metadata": {"annotations": {HOOK: None}}})


@pytest.mark.plays.with_args(late_nodes)
def test_run_fails_as_soon_as_two_new_nodes_are_not_ready_at_the_same_time(played: Breach) -> None:
    """The run fails when no Machine is deleting and two are not Ready, long before the provider deletes the third
    Machine.
    """
    told(played)
    lines = played.lines
    offence = next(line for line in lines if "deleting 0 (none), notReady 2 (" in line and " control-plane: " in line)
    judged_at_once(lines, offence)
    assert any("[G3]" in line for line in lines), "the hand-over before it was waited for"
    assert not any("notReady 3" in line for line in lines), "the verdict comes long before (1,3)"


def one_worker_deleting(management: Management, lab: str, seen: Recording) -> tuple[Run, str]:
    """Start a worker rollout whose first Machine stays deleting; return the run and the name of another worker."""
    hold(management, lab, "workers")
    run = roll_and_submit(management, lab, "--scope", "workers", control_plane=False)
    wait_for_lab("a worker to be deleted", lambda: (1, 1) in seen.pairs["workers"])
    run.pod("workers")
    others = (one["metadata"] for one in machines(management, lab, "workers"))
    return run, next(str(one["name"]) for one in others if "deletionTimestamp" not in one)


def second_down(management: Management, lab: str, happens: Callable[[str], object]) -> Breach:
    """Apply `happens` to a second worker while the first is deleting, and return the resulting budget violation."""
    with recording(management, lab) as seen:
        run, second = one_worker_deleting(management, lab, seen)
        happens(second)
        return breach(management, run, "workers", second)


def second_fails(management: Management, lab: str) -> Breach:
    return second_down(management, lab, lambda second: annotate(management, second, node="not-ready"))


@pytest.mark.plays.with_args(second_fails)
def test_second_not_ready_worker_fails_the_run_with_budget_rule_g2(played: Breach) -> None:
    told(played, "[G2]")
    judged_at_once(played.lines, first_offence(played.lines, "workers", "notReady"))


def second_deleted(management: Management, lab: str) -> Breach:
    return second_down(management, lab, lambda second: management.kubectl("delete", "machine", second, "--wait=false"))


@pytest.mark.plays.with_args(second_deleted)
def test_manually_deleted_second_worker_fails_the_run_with_budget_rule_g1(played: Breach) -> None:
    told(played, "[G1]")
    judged_at_once(played.lines, first_offence(played.lines, "workers", "deleting"))

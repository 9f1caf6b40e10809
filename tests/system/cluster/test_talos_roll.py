"""Tests of a commit to both pools of a Talos cluster, with the real providers and the exported
template in real pods.
"""

from dataclasses import dataclass
from itertools import pairwise

import pytest

from guards.core.history import Ended
from guards.kube.argo.history import read_history
from tests.system.cluster.support.labs import ready, roll_and_submit
from tests.system.cluster.support.management import Management, Object, Run, wait_for, wait_for_lab
from tests.system.cluster.support.recording import Recording, is_ready, recording
from workflows.live.run import parse_run
from workflows.report.slots import build_slots

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]


@dataclass(frozen=True)
class Rolled:
    """The result of rolling out both pools: the run, its recorded Machine changes, its control-plane log, and a later
    second run.
    """

    lab: str
    run: Run
    seen: Recording
    log: str
    second: Run


def commit_to_both(management: Management, lab: str) -> Rolled:
    """Run with scope `all` over a commit to both pools, then run again once the cluster has settled."""
    with recording(management, lab) as seen:
        run = roll_and_submit(management, lab, "--poll-interval", "10s")
        run.ended(420)
    log = run.last_log("control-plane")
    ready(management, ("talos", lab))
    return Rolled(lab, run, seen, log, management.submit(lab).ended())


@pytest.mark.plays.with_args(commit_to_both)
def test_run_succeeds_and_leaves_every_machine_ready(played: Rolled) -> None:
    assert (played.run.phase, played.run.exit) == ("Succeeded", 0)
    assert all(is_ready(machine) for machine in played.seen.machines.values())
    assert played.run.output("preflight", "decision") == "roll"


@pytest.mark.plays.with_args(commit_to_both)
def test_rollout_replaces_all_six_machines_of_the_cluster(played: Rolled) -> None:
    assert len(played.seen.seen) == 12, "six old UIDs, six new ones"
    assert len(played.seen.machines) == 6


@pytest.mark.plays.with_args(commit_to_both)
@pytest.mark.parametrize("scope", ["control-plane", "workers"])
def test_at_most_one_control_plane_machine_and_one_worker_are_down_at_a_time(played: Rolled, scope: str) -> None:
    pairs = played.seen.pairs[scope]
    assert (1, 1) in pairs
    assert played.seen.worst(scope) == (1, 1), pairs


@pytest.mark.plays.with_args(commit_to_both)
def test_workers_step_starts_after_the_control_plane_step_ends(played: Rolled) -> None:
    ended = max(node["finishedAt"] for node in played.run.nodes("control-plane"))
    began = min(node["startedAt"] for node in played.run.nodes("workers"))
    assert ended <= began


@pytest.mark.plays.with_args(commit_to_both)
def test_log_shows_machine_counts_and_names_and_does_not_repeat_a_line_while_nothing_changes(played: Rolled) -> None:
    lines = [line for line in played.log.splitlines() if not line.startswith("time=")]
    name = f"{played.lab}-cp-"
    assert "watch mode" in lines[0]
    assert any(
        f"control-plane: 2/3 available, deleting 1 ({name}" in line and f"notReady 1 ({name}" in line for line in lines
    )
    told = [line.split(" ", 1)[1] for line in lines]
    assert all(before != after for before, after in pairwise(told)), "one line a change, not a poll"


@pytest.mark.plays.with_args(commit_to_both)
def test_step_logs_are_kept_in_the_workflows_timeline_outputs(played: Rolled) -> None:
    """Each step's `timeline` output repeats its pod's log, and the report step's output combines them.

    Pods of successful steps are kept.
    """
    lines = [line for line in played.log.splitlines() if not line.startswith("time=")]
    kept = played.run.output("control-plane", "timeline").splitlines()
    assert [line.split(" ", 1)[1] for line in kept] == lines, "the output has the day before the time"
    whole = played.run.output("report", "timeline").splitlines()
    assert whole[whole.index(kept[0]) :][: len(kept)] == kept
    steps = [line.split(",")[0] for line in whole if line.startswith("--- ")]
    assert list(dict.fromkeys(steps)) == ["--- preflight", "--- control-plane", "--- workers"]


@pytest.mark.plays.with_args(commit_to_both)
def test_report_step_outputs_the_number_of_replaced_machines_without_an_argo_metrics_error(played: Rolled) -> None:
    """The count may be 5 instead of 6, because the first new machine may be Ready before the run's first poll."""
    assert int(played.run.output("report", "replaced")) in (5, 6)
    conditions = played.run.workflow()["status"].get("conditions", [])
    assert [each for each in conditions if each["type"] == "MetricsError"] == []


@pytest.mark.plays.with_args(commit_to_both)
def test_events_stored_in_the_workflow_agree_with_the_reported_number_of_replaced_machines(played: Rolled) -> None:
    workflow = played.run.workflow()
    past = read_history(workflow)
    assert past.missing_part_messages == ()
    assert [event.exit for event in past.events if isinstance(event, Ended)] == [0, 0, 0]
    rows = [slot for slot in build_slots(past.events, past.events[-1].at) if slot.is_replaced]
    assert parse_run(workflow).replaced_count == len(rows) == int(played.run.output("report", "replaced"))


@pytest.mark.plays.with_args(commit_to_both)
def test_run_after_a_finished_rollout_succeeds_and_skips_the_control_plane_and_workers_steps(played: Rolled) -> None:
    run = played.second
    assert (run.phase, run.output("preflight", "decision")) == ("Succeeded", "converged")
    assert {node["type"] for step in ("control-plane", "workers") for node in run.nodes(step)} == {"Skipped"}


def attempts(run: Run) -> list[Object]:
    """Return the Argo Workflow nodes for the pods of the workers step, one per attempt, oldest first."""
    return sorted((n for n in run.nodes("workers") if n["type"] == "Pod"), key=lambda node: str(node["startedAt"]))


def pod_deleted(management: Management, lab: str) -> tuple[Run, Recording]:
    """Run a worker rollout, and delete the step's pod while the first worker is being replaced."""
    with recording(management, lab) as seen:
        run = roll_and_submit(management, lab, "--scope", "workers", "--poll-interval", "10s", control_plane=False)
        wait_for_lab("a worker to be deleted", lambda: (1, 1) in seen.pairs["workers"])
        pod = run.pod("workers")
        # A pod that Argo has not yet seen running is created anew within the same attempt.
        wait_for("Argo to know that it runs", lambda: [node["phase"] for node in attempts(run)] == ["Running"], 60)
        management.kubectl("-n", "argo", "delete", "pod", pod, "--wait=false")
        return run.ended(420), seen


@pytest.mark.plays.with_args(pod_deleted)
def test_step_is_retried_and_succeeds_after_its_pod_is_deleted(played: tuple[Run, Recording]) -> None:
    run, seen = played
    assert (run.phase, run.exit) == ("Succeeded", 0)
    told = [(node["phase"], node.get("message", "")) for node in attempts(run)]
    assert len(told) >= 2, f"the step was started again: {told}"
    assert told[-1][0] == "Succeeded", told
    assert seen.worst("workers") == (1, 1)
    assert {node["type"] for node in run.nodes("control-plane")} == {"Skipped"}

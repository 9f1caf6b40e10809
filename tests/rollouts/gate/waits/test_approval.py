"""Tests that an approval holds the rollout until a person resumes the run, and covers only the spec that was shown."""

import json
from datetime import datetime
from types import SimpleNamespace

import pytest

from guards.kube.argo.nodes import iter_step_pods
from guards.kube.lease.lock import LeaseLock
from guards.simulator import faults
from tests.support.driver import Killed
from tests.support.rollouts.harness import CP, LEASE, Cluster, Run, pages

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]
FIRST = json.dumps({"": {"afterFirstMachine": True}})
WORKERS = json.dumps({"": {"beforeWorkers": True}})


def assert_suspended(run: Run, removed: int) -> None:
    """Assert that the run awaits approval, and that no further machine is removed within an hour."""
    assert run.suspension is not None, run.sentence
    assert (run.suspension.rule, run.suspension.until) == ("approval", None)
    run.cluster.advance(3600)
    assert len(run.cluster.removed) == removed
    assert all(machine.is_serving for machine in run.cluster.machines())


def test_each_pool_waits_for_approval_once_after_its_first_machine() -> None:
    cluster = Cluster("cp", "w")
    run = cluster.run(canary=FIRST, deadline="30m", stuckAfter="3m")
    assert_suspended(run, 1)
    assert_suspended(run.resume(), 4)
    run.resume().succeeded()
    assert pages(cluster) == []
    workflow = cluster.find("Workflow", run.name).body
    assert [step for step, _ in iter_step_pods(workflow)] == [
        *("preflight", "control-plane"),
        *("preflight", "control-plane", "workers") * 2,
    ]
    assert LeaseLock(cluster, cluster, run.parameters).read_without_acquiring()[0].run_state.tally.replaced_count == 6


@pytest.mark.poll_lag(0)
def test_before_workers_setting_makes_the_run_wait_for_approval_between_control_plane_and_workers() -> None:
    cluster = Cluster("cp", "w")
    run = cluster.run(canary=WORKERS)
    assert_suspended(run, 3)
    assert sorted(cluster.removed) == CP
    run.resume().succeeded()


def test_approval_after_the_first_machine_is_required_even_if_the_pool_has_only_one_machine() -> None:
    cluster = Cluster("a", "b", workers={"a": 1, "b": 2})
    canary = json.dumps({"workers/a": {"afterFirstMachine": True}})
    cluster.run(canary=canary).stop_suspended()
    run = cluster.run(canary=canary)
    assert_suspended(run, 1)
    run.resume().succeeded()
    cluster.commit("b")
    cluster.advance(10)
    cluster.run(canary=canary).succeeded()  # the single machine has not changed


def test_run_asks_for_approval_only_after_the_soak_time_has_ended() -> None:
    cluster = Cluster("w")
    run = cluster.run(canary=json.dumps({"": {"afterFirstMachine": True, "soak": "20m"}}))
    assert cluster.seconds - cluster.grants[0].at > 1200
    assert_suspended(run, 1)


def test_run_needs_a_second_approval_if_the_spec_changed_while_it_waited_for_the_first() -> None:
    cluster = Cluster("cp")
    run = cluster.run(canary=FIRST)
    cluster.commit("cp")
    cluster.advance(10)
    assert_suspended(run.resume(), 2)
    assert run.suspensions[0].key != run.suspensions[1].key
    run.resume().succeeded()


def test_approval_does_not_cover_a_later_change_to_the_workers() -> None:
    cluster = Cluster("w")
    run = cluster.run(canary=WORKERS)
    cluster.commit("w")
    cluster.advance(10)
    run.resume().refused("new-run")
    assert_suspended(cluster.run(canary=WORKERS), 0)


def test_run_asks_for_approval_again_if_a_commit_changes_another_pool_while_it_waits() -> None:
    cluster = Cluster("cp")
    run = cluster.run(canary=FIRST)
    cluster.commit("w")
    cluster.advance(10)
    assert_suspended(run.resume(), 1)


def test_pending_approval_stays_valid_when_the_workers_are_scaled_up() -> None:
    cluster = Cluster("cp")
    run = cluster.run(canary=FIRST)
    cluster.scale("w", 4)
    cluster.advance(600)
    run.resume().succeeded()


def test_run_stopped_while_awaiting_approval_fails_and_the_next_run_asks_again() -> None:
    cluster = Cluster("w")
    assert cluster.run(canary=FIRST).stop_suspended().exit == 75
    assert_suspended(cluster.run(canary=FIRST), 1)


def test_succeeded_argo_suspend_node_copied_from_another_run_does_not_count_as_approval() -> None:
    cluster = Cluster("w")
    first = cluster.run(canary=FIRST)
    asked = first.nodes[str(len(first.nodes) - 1)]
    first.stop_suspended()
    second = Run(cluster, canary=FIRST)
    second.nodes["0"] = asked | {"phase": "Succeeded"}
    assert_suspended(second.execute(), 1)


@pytest.mark.poll_lag(0)
def test_approval_is_not_requested_again_if_the_pod_is_killed_before_or_after_the_user_approves() -> None:
    cluster, kills = Cluster("w"), ["suspended_until"]

    def kill(body, send):
        stored = send()
        if kills and kills[0] in json.dumps(body):
            kills.clear()
            raise Killed
        return stored

    cluster.around_write = kill
    run = cluster.run(canary=FIRST)
    assert kills == []
    assert_suspended(run, 1)
    kills.append("grantedAt")
    run.resume().succeeded()
    assert (kills, len(run.suspensions)) == ([], 1)


def test_broken_machine_waits_for_approval() -> None:
    cluster = Cluster("w")
    faults.not_ready(cluster, "w-2")
    cluster.advance(620)
    run = cluster.run(canary=WORKERS)
    assert cluster.grants == []
    assert run.suspension.rule == "approval"


def test_lease_stays_renewed_for_over_a_week_while_awaiting_approval() -> None:
    """The alerts CapiRolloutHeld and CapiRolloutUnwatched are based on the Lease's renewTime."""
    cluster = Cluster("w")

    def days_ahead() -> int:
        return (datetime.fromisoformat(cluster.find("Lease", LEASE).body["spec"]["renewTime"]) - cluster.now()).days

    run = cluster.run(canary=FIRST)
    assert days_ahead() > 7
    run.stop_suspended()
    assert days_ahead() <= 0


def test_run_sends_exactly_one_notification_that_asks_for_approval() -> None:
    cluster, sent = Cluster("w"), []
    cluster.receiver = SimpleNamespace(send=sent.append)
    run = cluster.run(canary=json.dumps({"": {"afterFirstMachine": True, "soak": "20m"}}), stuckAfter="3m")
    assert [message.event for message in sent if message.commands] == ["held"]
    run.resume().succeeded()
    held = [message.text for message in sent if message.event == "held"]
    assert [sum(f"[{rule}]" in text for text in held) for rule in ("soak", "approval")] == [3, 1]
    assert not any(message.urgent for message in sent)


@pytest.mark.poll_lag(0)
def test_step_waits_for_approval_in_its_pod_if_the_workflow_template_has_no_suspend_steps(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("guards.kube.argo.suspensions.can_suspend", lambda _: False)
    cluster = Cluster("w")
    run = cluster.run(3600, canary=FIRST)
    assert (run.exit, run.suspensions, len(cluster.removed)) == (None, [], 1)

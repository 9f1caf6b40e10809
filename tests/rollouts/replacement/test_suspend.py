"""Suspending the Workflow in Argo withholds and revokes permits, and resuming it does not
count as an approval.
"""

import pytest

from tests.support.rollouts.lab import APPROVAL, HOUR, Lab, canary
from tests.support.rollouts.watched import WatchedRun

both_pools = pytest.mark.parametrize("pool", ["cp", "w"])


@both_pools
def test_suspending_the_workflow_withholds_the_next_permit_until_it_is_resumed(pool):
    """Check that suspending the Workflow withholds the next permit until it is resumed, even for longer than the run's
    timeouts.
    """
    lab = Lab(pool)
    lab.on_removal(f"{pool}-1", lab.set_suspend, True)
    lab.at(500, lambda: lab.set_suspend(False))
    lab.run(700, until=lambda: len(lab.grants) > 1)
    assert 500 <= lab.grants[1].at < 540


@both_pools
def test_suspend_revokes_an_unused_permit(pool):
    lab = Lab(pool)
    lab.stall(pool)
    lab.on_grant(lab.set_suspend, True, delay=10)
    lab.run(200)
    assert (len(lab.grants), lab.unrevoked, lab.records) == (1, [], [])
    assert lab.grants[0].ended <= lab.grants[0].at + 10 + 31


@both_pools
def test_permit_is_not_granted_if_the_workflow_is_suspended_just_before_it_is_due(pool):
    lab = Lab(pool)
    lab.on_ready(f"{pool}-4", lab.set_suspend, True, delay=3.5)
    lab.run(150, pollInterval="5m")
    assert len(lab.grants) == 1


@pytest.mark.parametrize("removal", ["repair", "free"])
def test_suspended_workflow_grants_no_permit_even_for_a_broken_or_surplus_machine(removal):
    lab = Lab()
    if removal == "repair":
        lab.break_node("w-3")
    else:
        lab.change_pool_spec("w", replicas=4)
        lab.advance(60)
    lab.commit("w")
    lab.advance(3)
    lab.workflow_spec = {"suspend": True}
    lab.run(100)
    assert lab.grants == []


def test_workflow_left_suspended_for_an_hour_sends_a_notification_and_raises_an_alert():
    lab = Lab("w")
    lab.on_removal("w-1", lab.set_suspend, True)
    run = lab.run(HOUR + 60, scope="workers", pollInterval="10m")
    assert run.exit is None
    assert lab.alerting is True
    assert any("suspend" in message.text.lower() for message in lab.messages)


@pytest.mark.thorough
def test_resuming_a_manually_suspended_workflow_does_not_approve_the_rest_of_the_rollout():
    lab = Lab("w")
    lab.on_removal("w-1", lab.set_suspend, True)
    lab.at(300, lambda: lab.set_suspend(False))
    run = lab.run(**canary(afterFirstMachine=True))
    if lab.workflow_spec:  # the run has asked already, so the same Resume completes its Suspend node
        lab.set_suspend(False)
        run.resume(200)
    assert (lab.permitted, run.suspension.rule) == (["w-1"], "approval")
    run.resume().succeeded()


def test_resuming_a_workflow_suspended_while_awaiting_approval_is_not_an_approval():
    lab = Lab("w")
    run = lab.start(WatchedRun, **APPROVAL)
    lab.at(200, lambda: lab.set_suspend(True))
    lab.at(800, lambda: (lab.set_suspend(False), run.approve()))
    run.execute(1000)
    assert [each.rule for each in run.suspensions] == ["approval", "approval"]
    assert lab.grants == []

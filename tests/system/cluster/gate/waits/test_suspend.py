"""Argo's Suspend leaves the step's pod running, so the pod itself must withhold and revoke permits."""

import pytest

from tests.system.cluster.gate.support.faults import permits_unused
from tests.system.cluster.gate.support.lab import CP, WEB, NewLab

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]


def test_no_further_machine_is_removed_after_argo_suspend_and_the_suspended_run_can_be_stopped(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 2})
    lab.plan_births(WEB, [{"node": "not-ready"}])
    lab.commit(1, WEB)
    run = lab.submit("workers")
    starting = lab.until(run, "the first replacement", lab.faulty)
    lab.argo("suspend", run)
    lab.set_node(starting, None)
    lab.reported(run, "[suspended]")
    lab.assert_held(10)

    lab.cli("stop")
    assert run.ended(60).phase == "Failed"
    lab.assert_held(5)
    assert (len(lab.seen.grants), len(lab.seen.departures)) == (1, 1)

    lab.finish(lab.submit("workers"))  # it needs the mutex
    assert lab.seen.violations() == []
    assert lab.available(WEB, 1) == 2


def test_suspend_revokes_an_unused_permit_until_resume(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 1})
    with permits_unused(lab):
        lab.commit(1, WEB)
        run = lab.submit("workers")
        lab.until(run, "a permit", lambda: lab.seen.outstanding)
        lab.argo("suspend", run)
        lab.until(run, "the revocation", lambda: not lab.seen.outstanding)
    lab.assert_held()
    assert lab.seen.departures == []

    lab.argo("resume", run)
    lab.finish(run)
    assert lab.seen.violations() == []
    assert lab.available(WEB, 1) == 1

"""A permit is written only once the Lease has what a restarted pod could not find out again."""

import pytest

from guards.core.freed import HostStage
from tests.guards.runner.test_gatekeeper import CP1, UNSAVED, WAIT, Step, assert_withheld
from tests.support.core.builders import CP
from tests.support.gate.polls import OLD, cases
from tests.support.hosts.polls import host


def with_installation(installation_id: str) -> dict:
    """Return the run state in which the host of cp-1 has answered with this ID."""
    next_host = host(
        HostStage.IN_USE, machine_name="cp-1", scope=CP, installation_id=installation_id, left_with_permit=None
    )
    return {"freed_hosts": {next_host.server_name: next_host}}


UNSAVED_FACTS = {
    "last-copy": ({}, UNSAVED, "may hold a last copy"),
    "installation": ({}, with_installation("a"), "which installation"),
    "changed-installation": (with_installation("a"), with_installation("b"), "which installation"),
}


@pytest.mark.parametrize(("stored", "known", "reason"), **cases(UNSAVED_FACTS))
def test_permit_waits_until_the_lease_has_what_the_run_knows(stored: dict, known: dict, reason: str) -> None:
    step = Step(cp=OLD, run_state=known)
    step.keeper.session.renew_and_store(step.poll(run_state=stored))
    assert_withheld(step.after_poll(), reason)
    assert step.unrevoked == []

    step.seconds = 1  # the end of the back-off
    step.keeper.session.renew_and_store(step.poll())
    assert step.after_poll() == WAIT
    assert step.unrevoked == [CP1]

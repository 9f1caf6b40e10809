"""A run writes an expiry only if the policy has a clock, and renews only a permit that it could still grant."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.gate.conditions.windows import time_until_revocation
from guards.core.gate.machines.accounting import count_worst_case_down, is_gate_open, usable_permits
from guards.core.gate.machines.attribution import find_unpermitted_removals
from guards.core.history import PermitChanged
from guards.core.verdict import Verdict
from guards.kube.errors import Unreachable
from guards.runner.renewal import PermitRenewal
from tests.guards.runner.api_server import NAME, ApiServer
from tests.guards.runner.test_gatekeeper import CP1, UNSAVED, W2, WRITE, Step
from tests.support.core.builders import NOON, after
from tests.support.gate.polls import OLD, cases, make_poll, override, permit
from tests.support.gate.second_check import remove_wait_for_volumes, with_objection

RARELY = Verdict(None, "waiting.", max_poll_interval=timedelta(hours=1))


def poll_at(step: Step, seconds: float, *, relist: bool = True, **changes) -> Verdict:
    """Poll as the step's loop does, without listing all objects."""
    step.seconds = seconds
    if relist:
        step.keeper.renewal.kinds_to_relist()
    poll = step.poll(**{"whole": False} | changes)
    poll = replace(poll, snapshot=replace(poll.snapshot, server_clock_offset=step.ahead))
    return step.keeper.write_permits(step.keeper.with_workflow_state(poll), RARELY)


def expiries(step: Step) -> list:
    return [each.expires_at for each in step.unrevoked]


@pytest.fixture
def step() -> Step:
    """Return a step that granted cp-1 a permit at noon."""
    step = Step(cp=OLD)
    assert poll_at(step, 0, whole=True).max_poll_interval == timedelta(seconds=60)
    assert expiries(step) == [after(85)]
    return step


def test_renewal_changes_only_the_expiry_and_logs_nothing(step: Step) -> None:
    before = step.gate.raw_object["status"]
    assert (poll_at(step, 30).max_poll_interval, step.gate.raw_object["status"]) == (timedelta(seconds=30), before)
    poll_at(step, 60)
    renewed = [before["permits"][0] | {"expiresAt": "2026-01-01T12:02:25Z"}]
    assert (step.gate.raw_object["status"], len(step.events)) == (before | {"permits": renewed}, 1)


def test_second_check_fails_the_run_instead_of_a_renewal_that_would_wipe_a_volume(step: Step, monkeypatch) -> None:
    remove_wait_for_volumes(monkeypatch)
    step.seconds = 60
    verdict = step.keeper.write_permits(with_objection(step.poll(), "cp-1"), RARELY)
    assert (verdict.exit, expiries(step)) == (1, [after(85)])
    assert "(data: cp-1 " in verdict.message


def test_expiry_counts_from_the_poll_and_not_from_the_write(step: Step) -> None:
    step.seconds = 60
    poll = step.poll()
    step.seconds = 80
    step.keeper.write_permits(poll, RARELY)
    assert expiries(step) == [after(145)]


def test_revocation_counts_from_the_write_and_not_from_the_poll(step: Step) -> None:
    step.seconds = 10
    poll = step.poll(cp="old old old+rebooting")
    step.seconds = 60
    step.keeper.write_permits(poll, RARELY)
    assert [each.revoked_at for each in step.gate.permits] == [after(60)]


@pytest.mark.parametrize("ahead", [-20, 20])
def test_revocation_is_dated_on_the_api_servers_clock(step: Step, ahead: int) -> None:
    step.ahead = timedelta(seconds=ahead)
    poll_at(step, 30, cp="old old old+rebooting")
    assert [each.revoked_at for each in step.gate.permits] == [after(30 + ahead)]


def test_permit_that_expires_between_the_poll_and_the_write_is_not_renewed(step: Step) -> None:
    step.seconds = 80
    poll = step.poll()
    step.seconds = 85
    assert (step.keeper.write_permits(poll, RARELY).max_poll_interval, expiries(step)) == (
        timedelta(seconds=5),
        [after(85)],
    )


@pytest.mark.parametrize("ahead", [-3600, 3600])
def test_expiry_is_on_the_api_servers_clock(ahead: int) -> None:
    step = Step(cp=OLD)
    step.ahead = timedelta(seconds=ahead)
    assert (poll_at(step, 0, whole=True).max_poll_interval, expiries(step)) == (
        timedelta(seconds=60),
        [after(ahead + 85)],
    )


def test_expiry_is_brought_forward_when_the_api_servers_clock_is_set_back(step: Step) -> None:
    step.ahead = timedelta(seconds=-600)
    poll_at(step, 10)
    assert expiries(step) == [after(10 - 600 + 85)]


def test_poll_with_cached_machine_sets_renews_nothing(step: Step) -> None:
    assert (poll_at(step, 60, relist=False).max_poll_interval, expiries(step)) == (timedelta(seconds=5), [after(85)])
    assert {kind.name for kind in step.keeper.renewal.kinds_to_relist()} == {"MachineSet", "MachineDeployment"}


def test_nothing_is_listed_again_before_a_renewal_is_due(step: Step) -> None:
    step.seconds = 54
    assert step.keeper.renewal.kinds_to_relist() == frozenset()


def test_permit_is_renewed_once_30_s_of_its_lifetime_are_left(step: Step) -> None:
    poll_at(step, 55)
    assert expiries(step) == [after(55 + 85)]


@pytest.mark.parametrize("state", ["old old old+rebooting", "old+leaving old old"], ids=["revoked", "spent"])
def test_permit_that_cannot_be_used_asks_for_no_earlier_poll(step: Step, state: str) -> None:
    assert poll_at(step, 10, cp=state).max_poll_interval == RARELY.max_poll_interval


OBSTACLES = {
    "workflow-stopped": lambda s: s.put("Workflow", "run", spec={"shutdown": "Stop"}),
    "lease-written": lambda s: s.put("Lease", NAME),
    "lease-taken": lambda s: s.put("Lease", NAME, spec={"holderIdentity": "other"}),
}


@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_run_that_may_not_grant_does_not_renew(step: Step, obstacle: str) -> None:
    OBSTACLES[obstacle](step)
    poll_at(step, 60)
    assert expiries(step) == [after(85)]


def test_renewal_does_not_wait_for_the_back_off_after_failed_requests(step: Step) -> None:
    step.errors["probe"] = [Unreachable("down")] * 7
    for seconds in (1, 2, 4, 8, 16, 32):
        poll_at(step, seconds, whole=True)
    step.errors[WRITE] = [Unreachable("down")]
    assert (poll_at(step, 56).max_poll_interval, expiries(step)) == (timedelta(seconds=5), [after(85)])
    poll_at(step, 61)
    assert expiries(step) == [after(146)]


def test_renewal_after_a_failed_request_asks_for_no_new_lists(step: Step) -> None:
    step.errors["probe"] = [Unreachable("down")]
    poll_at(step, 1, whole=True)
    assert not poll_at(step, 60).needs_relist
    assert expiries(step) == [after(145)]


def test_expired_permit_is_revoked_and_then_needs_a_whole_new_grant(step: Step) -> None:
    assert poll_at(step, 85, whole=True).needs_relist is True
    assert step.unrevoked == []
    assert poll_at(step, 86).needs_relist is True
    assert step.unrevoked == []
    poll_at(step, 87, whole=True)
    assert [(each.granted_at, each.expires_at) for each in step.gate.permits] == [(after(87), after(172))]
    assert [each.granted for each in step.events if isinstance(each, PermitChanged)] == [True, False, True]


@pytest.mark.parametrize(("left", "permits"), [(40, 1), (0.5, 0), (0.75, 0)])
def test_permit_expires_no_later_than_its_window_allows(left: float, permits: int) -> None:
    step = Step(
        cp=OLD,
        windows="11:00 6h",
        run_state={"replacement_durations": {"TalosControlPlane cp": (timedelta(seconds=99.25),)}},
    )
    poll = step.poll()
    last = time_until_revocation(poll, poll.pools[0]).total_seconds()
    assert not poll_at(step, last - left, whole=True).needs_relist
    assert expiries(step) == [after(int(last))] * permits
    poll_at(step, last - left / 2, whole=True)
    assert expiries(step) == [after(int(last))] * permits


def test_spent_permit_is_not_renewed(step: Step) -> None:
    poll_at(step, 60, whole=True, cp="old+leaving old old")
    assert expiries(step) == [after(85)]


def test_revoked_permit_is_not_renewed_along_with_an_equal_one(step: Step) -> None:
    step.edit_gate(permits=(replace(*step.gate.permits, revoked_at=NOON), *step.gate.permits))
    poll_at(step, 60)
    assert [each.expires_at for each in step.gate.permits] == [after(85), after(145)]


@pytest.mark.parametrize("whole", [True, False], ids=["first poll", "after waiting for the Lease"])
def test_adopted_permit_of_an_earlier_release_gets_an_expiry(whole: bool) -> None:
    step = Step(w=OLD, permits=[W2])
    step.edit_gate(current_set_names={"w": "w-new"})
    poll_at(step, 0, whole=whole)
    assert [(each.granted_at, each.expires_at) for each in step.unrevoked] == [(W2.granted_at, after(85))]
    assert (step.gate.current_sets_expire_at, step.events) == (after(125), [])


def test_pool_is_tied_to_its_spec_until_the_grace_period_after_its_permit_expires() -> None:
    step = Step(w=OLD)
    poll_at(step, 0, whole=True)
    poll_at(step, 65, whole=True)  # after the longest back-off
    assert (expiries(step), step.gate.current_sets_expire_at) == ([after(150)], after(190))
    poll_at(step, 125)
    assert (expiries(step), step.gate.current_sets_expire_at) == ([after(210)], after(250))


def test_no_permit_is_granted_under_a_tie_that_could_end_before_the_permit_is_stored() -> None:
    step = Step(w=OLD)
    poll_at(step, 0, whole=True)
    assert poll_at(step, 140, whole=True).needs_relist is True
    assert step.unrevoked == []
    poll_at(step, 141, whole=True)
    assert step.unrevoked == [W2]


@pytest.mark.parametrize(
    ("stored", "left", "is_tied"), [("w-new", 51, True), ("w-new", 50, False), ("w-other", 51, False)]
)
def test_grant_needs_a_tie_to_the_same_machine_set_for_more_than_50_s(stored: str, left: int, is_tied: bool) -> None:
    api = ApiServer(w=OLD)
    api.edit_gate(current_set_names={"w": stored}, current_sets_expire_at=after(left))
    assert PermitRenewal(api).are_current_sets_stored(api.poll(), {"w": "w-new"}) is is_tied


@pytest.mark.parametrize(("stored", "until"), [(30, 50), (70, 70), (180, 85)])
def test_tie_is_not_cut_below_one_lifetime_for_a_permit_that_expires_early(stored: int, until: int) -> None:
    api = ApiServer(w=OLD)
    api.edit_gate(current_set_names={"w": "w-new"}, current_sets_expire_at=after(stored))
    permits = [replace(W2, expires_at=after(10))]
    assert PermitRenewal(api, is_expiry_enforced=True).current_sets_expiry(
        api.poll(), permits, awaiting_grant=False
    ) == after(until)


def test_tie_expires_also_if_it_is_written_before_the_lease_has_the_last_copies() -> None:
    step = Step(w=OLD, run_state=UNSAVED)
    poll_at(step, 0, whole=True)
    assert step.gate.current_sets_expire_at == after(180)


def test_revocation_of_an_expired_permit_keeps_the_tie_for_the_next_grant() -> None:
    step = Step(w=OLD)
    poll_at(step, 0, whole=True)
    poll_at(step, 0, whole=True)
    poll_at(step, 85)
    assert step.unrevoked == []
    assert step.gate.current_sets_expire_at == after(85 + 180)


def test_renewal_keeps_the_tie_for_the_pending_grant_of_another_pool() -> None:
    step = Step(w=OLD, x="new new new", maxConcurrentUnavailable=2)
    poll_at(step, 0, whole=True)
    poll_at(step, 0, whole=True)
    assert poll_at(step, 60, x=OLD).needs_relist
    assert expiries(step) == [after(145)]
    assert step.gate.current_sets_expire_at == after(60 + 180)


CLOCKS = {
    "none": (None, "earlier release"),
    "slow": (timedelta(seconds=-6), "clock is wrong"),
    "fast": (timedelta(seconds=6), "clock is wrong"),
}


@pytest.mark.parametrize(("error", "why"), **cases(CLOCKS))
def test_without_a_working_clock_the_run_says_so_and_writes_no_expiry(error: timedelta | None, why: str) -> None:
    step = Step(w=OLD)
    step.clock_error = error
    poll_at(step, 0, whole=True)
    (finding,) = poll_at(step, 0, whole=True).findings
    assert finding.text.startswith("permits do not expire: ")
    assert why in finding.text
    assert (expiries(step), step.gate.current_sets_expire_at) == ([None], None)
    poll_at(step, 60, whole=True)
    assert expiries(step) == [None]


def test_no_permit_is_granted_while_a_policy_without_a_clock_keeps_an_expired_override_open() -> None:
    step = Step(cp=OLD)
    step.clock_error = None
    entry = {"by": "alice", "reason": "repair", "expiresAt": "2026-01-01T11:00:00Z"}
    step.put(
        "RolloutPermit", NAME, status=step.gate.raw_object["status"] | {"overrides": {"MachineDeployment/w": entry}}
    )
    assert "until `gate close`" in poll_at(step, 0, whole=True).findings[-1].text
    assert step.unrevoked == []


def test_expired_permit_counts_as_usable_until_it_is_revoked() -> None:
    poll = make_poll(cp=OLD, permits=[permit("cp-1", expires_at=after(-3600))])
    assert (usable_permits(poll), count_worst_case_down(poll, poll.pools[0])) == ((CP1,), 1)


@pytest.mark.parametrize(("expired", "counts"), [(-60, True), (39, True), (40, False)])
def test_override_counts_until_the_grace_period_after_its_expiry(expired: int, counts: bool) -> None:
    overrides = [
        override(*each, expires_at=after(-expired)) for each in (("Machine", "cp-1"), ("MachineDeployment", "w"))
    ]
    poll = make_poll(cp=OLD, w=OLD, overrides=overrides)
    assert bool(usable_permits(poll)) == counts
    assert is_gate_open(poll.snapshot, poll.pools[1]) == counts


def test_expired_override_still_explains_the_removal_that_it_admitted() -> None:
    poll = make_poll(cp="old+leaving old old", overrides=[override("Machine", "cp-1", expires_at=after(-600))])
    assert find_unpermitted_removals(poll.snapshot) == []

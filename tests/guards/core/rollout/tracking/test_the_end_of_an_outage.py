"""Tests that a workload API outage causes no false budget violation, and that stale status never counts as success."""

import uuid
from itertools import permutations

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from guards.core.checkpoint import extract_persisted_state, with_values
from guards.core.lease_state import LeaseState
from guards.core.rollout.advance import build_poll
from guards.core.rollout.preflight import preflight
from guards.core.run_state import RunState
from guards.core.verdict import Decision
from guards.exits import Exit
from guards.kube.lease.annotations import encode_lease_state, parse_lease_state
from guards.parameters import SCOPES, Scope
from guards.shared.values import Ready
from tests.support.core.builders import CP, WORKERS, after, deleting, machine, parameters, snapshot
from tests.support.core.outages import NAMES, Step, cluster, make_poll

FALSE = {"ready_status": Ready.FALSE, "ready_reason": "NotReady", "is_status_stale": False, "is_connection_down": False}
NEW = {"uid": "uid-new", "created_at": after(35)}
NEWER = {"uid": "uid-newer", "created_at": after(36)}
QUICK = settings(max_examples=40, deadline=None, print_blob=True, suppress_health_check=list(HealthCheck))


def one_by_one(order: tuple[str, ...], probe_at: int) -> Step:
    """Return a step that went through an API outage from 30 s to 300 s, after which one machine recovers each second.

    Cluster API's connection probe recovers at second `probe_at`.
    """
    step = Step().see(make_poll(0), *(make_poll(s, NAMES, probe=s < 80) for s in (30, 60, 100, 200, 300)))
    for number in range(len(order) + 1):
        step.see(make_poll(301 + number, order[number:], probe=301 + number >= probe_at))
    return step.see(*(make_poll(s) for s in (320, 340, 367, 420)))


@pytest.mark.thorough
@pytest.mark.parametrize("probe_at", [301, 304, 330])
@pytest.mark.parametrize("scope", [NAMES[:3], NAMES[3:]], ids=["control-plane", "workers"])
def test_run_survives_machines_recovering_from_an_outage_in_any_order(scope: tuple[str, ...], probe_at: int) -> None:
    for order in permutations(scope):
        rest = tuple(name for name in NAMES if name not in scope)
        whole = order + rest if probe_at == 304 else rest + order
        step = one_by_one(whole, probe_at)
        assert set(step.exits) == {None}, (whole, step.last.message)


def test_run_tolerates_machine_statuses_that_stay_stale_for_a_minute_after_an_api_outage() -> None:
    rest = [make_poll(s, NAMES[4:]) for s in (310, 330, 350, 359)]
    step = Step().see(
        make_poll(0), make_poll(30, NAMES), make_poll(299, NAMES), make_poll(300, NAMES[4:]), *rest, make_poll(360)
    )
    assert set(step.exits) == {None}


def test_machines_count_as_down_if_their_status_is_still_stale_a_minute_after_the_outage_ends() -> None:
    """Two stale workers fail the run; one would be within the budget."""
    sight = [make_poll(s, NAMES[4:]) for s in (300, 330, 361)]
    step = Step(scope=WORKERS).see(make_poll(0), make_poll(30, NAMES), *sight)
    assert step.exits == [None, None, None, None, Exit.REFUSED]
    assert "w-2" in step.last.message
    alone = Step(scope=WORKERS).see(
        make_poll(0), make_poll(30, NAMES), *(make_poll(s, NAMES[5:]) for s in (300, 330, 361))
    )
    assert alone.last.exit is None


def test_machine_whose_status_was_unknown_before_an_api_outage_still_counts_as_down_during_it() -> None:
    step = Step(scope=WORKERS).see(
        make_poll(0), *(make_poll(s, ("w-2",)) for s in (10, 40, 71, 100)), make_poll(110, NAMES)
    )
    assert set(step.exits) == {None}, "one is within the budget"
    assert step.see(make_poll(120, NAMES, probe=False, w_3=FALSE)).last.exit is Exit.REFUSED


@pytest.mark.thorough
@pytest.mark.parametrize("dark", [("cp-3",), ("cp-2", "cp-3", "w-3")])
def test_machine_reported_not_ready_during_an_outage_counts_against_the_budget(dark: tuple[str, ...]) -> None:
    before = [make_poll(0), make_poll(30, NAMES), make_poll(120, NAMES)]
    one = Step().see(*before, make_poll(150, dark, w_1=FALSE))
    assert one.last.exit is None
    two = Step().see(*before, make_poll(150, dark, w_1=FALSE, w_2=FALSE))
    assert two.last.exit is Exit.REFUSED
    again = Step().see(
        *before,
        make_poll(150, w_1=FALSE),
        make_poll(155, ("w-1", "w-2")),
        make_poll(160, ("w-1", "w-2")),
        make_poll(161, ("w-1",), w_2=FALSE),
    )
    assert again.last.exit is Exit.REFUSED, "w-1 was seen to be down, and is in the dark again"


def test_machine_recreated_under_the_same_name_during_an_api_outage_counts_against_the_budget() -> None:
    step = Step(scope=WORKERS).see(make_poll(0), make_poll(30, NAMES), make_poll(60, NAMES, w_2=NEW))
    assert step.last.exit is None, "one is within the budget"
    step = Step(scope=WORKERS).see(make_poll(0), make_poll(30, NAMES), make_poll(60, NAMES, w_2=NEW, w_3=NEWER))
    assert step.last.exit is Exit.REFUSED


def test_machine_down_before_the_outage_still_counts_as_down_during_it() -> None:
    step = Step(scope=WORKERS).see(make_poll(0, w_2=FALSE), make_poll(30, NAMES), make_poll(40, NAMES, w_3=NEW))
    assert step.exits == [None, None, Exit.REFUSED]


def test_run_fails_if_two_workers_are_deleted_at_once_even_during_a_workload_api_outage() -> None:
    gone = {"deleting_since": after(20)}
    step = Step(scope=WORKERS).see(make_poll(0), make_poll(30, NAMES, w_2=gone, w_3=gone))
    assert step.last.exit is Exit.REFUSED


# the ten-minute outage timeout


def test_workload_api_outage_times_out_after_ten_minutes_despite_a_brief_recovery() -> None:
    step = Step().see(
        make_poll(0),
        make_poll(30, NAMES),
        make_poll(500, NAMES),
        make_poll(510),
        make_poll(560),
        make_poll(565, NAMES),
        make_poll(629, NAMES),
    )
    assert set(step.exits) == {None}
    assert step.see(make_poll(630, NAMES)).last.exit is Exit.TIMED_OUT


def test_ten_minute_outage_timeout_starts_over_if_the_workload_api_is_reachable_for_one_minute() -> None:
    step = Step().see(
        make_poll(0),
        make_poll(30, NAMES),
        make_poll(500, NAMES),
        make_poll(510),
        make_poll(540),
        make_poll(570),
        make_poll(571, NAMES),
    )
    assert step.see(make_poll(630, NAMES), make_poll(1170, NAMES)).last.exit is None
    assert step.see(make_poll(1171, NAMES)).last.exit is Exit.TIMED_OUT


def test_outage_timeout_keeps_counting_across_pod_restarts() -> None:
    step = (
        Step()
        .see(make_poll(0), make_poll(30, NAMES), make_poll(200, NAMES))
        .restart(210)
        .see(make_poll(210, NAMES), make_poll(400, NAMES))
    )
    step.restart(410).see(make_poll(410, NAMES), make_poll(629, NAMES))
    assert set(step.exits) == {None}
    assert step.see(make_poll(630, NAMES)).last.exit is Exit.TIMED_OUT


@pytest.mark.parametrize("back", [[631], [600, 635], [580, 600, 631]], ids=str)
def test_step_survives_an_overlong_outage_if_the_workload_api_is_back_by_its_next_poll(
    back: list[int],
) -> None:
    """The management API may be down too, so the next poll during an outage can come minutes later."""
    step = Step().see(make_poll(0), make_poll(30, NAMES), make_poll(300, NAMES), *(make_poll(s) for s in back))
    assert set(step.exits) == {None}, step.last.message


# restarts


@pytest.mark.parametrize("scope", SCOPES)
def test_pod_restarted_during_an_outage_remembers_which_machines_were_healthy(scope: Scope) -> None:
    step = Step(scope=scope).see(make_poll(0), make_poll(30, NAMES), make_poll(60, NAMES)).restart(70)
    step.see(make_poll(70, NAMES), make_poll(90, NAMES[1:]), make_poll(95, NAMES[3:]), make_poll(100), make_poll(165))
    assert set(step.exits) == {None}, step.last.message


def test_pod_restarted_during_an_outage_remembers_which_machines_were_down() -> None:
    step = Step(scope=WORKERS).see(make_poll(0, w_2=FALSE), make_poll(30, NAMES)).restart(40)
    assert step.see(make_poll(40, NAMES)).last.exit is None
    assert step.see(make_poll(41, NAMES, w_3=NEW)).last.exit is Exit.REFUSED


def test_outage_just_after_a_pod_restart_does_not_fail_a_run_whose_machines_were_healthy() -> None:
    step = (
        Step(scope=WORKERS).see(make_poll(0), make_poll(20)).restart(40).see(make_poll(40, NAMES), make_poll(60, NAMES))
    )
    assert set(step.exits) == {None}


@pytest.mark.thorough
def test_pod_restart_during_an_outage_fails_the_run_if_the_run_state_was_too_large_to_save() -> None:
    step = Step(scope=WORKERS).see(make_poll(0), make_poll(30, NAMES))
    assert step.run_state is not None
    many = frozenset(str(uuid.UUID(int=n)) for n in range(5000))
    lease_state = LeaseState(run_state=extract_persisted_state(with_values(step.run_state, unavailable_uids=many)))
    kept = {key: value for key, value in encode_lease_state(lease_state).items() if value is not None}
    step.run_state = parse_lease_state({"kind": "Lease", "metadata": {"annotations": kept}}).run_state
    step.restart(40).see(make_poll(40, NAMES))
    assert step.last.exit is Exit.REFUSED


# stale status without an outage


def behind(second: float, names: tuple[str, ...] = NAMES) -> object:
    """Return a snapshot in which these machines stay Ready, but their status lags their spec (in-place propagation)."""
    return make_poll(second, **{name.replace("-", "_"): {"is_status_stale": True} for name in names})  # type: ignore[arg-type]


@pytest.mark.parametrize("start", [0, 1000])
def test_run_trusts_a_stale_ready_condition_for_one_minute_after_its_first_poll(
    start: int,
) -> None:
    seconds = (start, start + 30, start + 60, start + 61)
    step = Step().see(*(behind(s) for s in seconds))  # type: ignore[misc]
    assert step.exits == [None, None, None, Exit.REFUSED]


def test_machines_last_ready_status_is_trusted_for_one_minute_after_it_stops_being_updated() -> None:
    step = Step().see(make_poll(0), *(behind(s) for s in (61, 121)))  # type: ignore[misc]
    assert set(step.exits) == {None}
    assert step.see(behind(122)).last.exit is Exit.REFUSED  # type: ignore[arg-type]


def test_timeout_for_a_workload_api_outage_counts_from_the_first_poll_that_sees_the_outage() -> None:
    step = Step(parameters=parameters(pollInterval="5m"))
    step.see(make_poll(0), make_poll(300, NAMES), make_poll(600, NAMES), make_poll(899, NAMES))
    assert step.see(make_poll(900, NAMES)).exits == [None, None, None, None, Exit.TIMED_OUT]


@pytest.mark.thorough
@QUICK
@given(data=st.data())
def test_random_outages_never_fail_a_healthy_rollout_with_a_budget_violation(data: st.DataObject) -> None:
    """Outages, restarts, probe results and recoveries come in any order, and last under ten minutes in total."""
    step, second = Step().see(make_poll(0)), 0
    for _ in range(data.draw(st.integers(1, 3), label="cuts")):
        for _ in range(data.draw(st.integers(1, 4), label="dark looks")):
            second += data.draw(st.integers(1, 40), label="gap")
            step.see(make_poll(second, NAMES, probe=data.draw(st.booleans(), label="probe")))
            if data.draw(st.booleans(), label="killed"):
                step.restart(second + 1)
        order = data.draw(st.permutations(NAMES), label="order")
        for number in range(1, 7):
            second += data.draw(st.integers(0, 8), label="gap")
            step.see(make_poll(second, order[number:], probe=data.draw(st.booleans(), label="probe")))
        if data.draw(st.booleans(), label="killed in sight"):
            step.restart(second + 1)
    assert Exit.REFUSED not in step.exits, step.last.message


# stale status never counts as success


def rolled(second: float, dark: tuple[str, ...] = (), **changed: dict[str, object]) -> object:
    return make_poll(second, dark, machines=[machine(name) for name in NAMES], **changed)


@pytest.mark.parametrize("scope", SCOPES)
@pytest.mark.parametrize("name", ["cp-2", "w-2"])
@pytest.mark.thorough
def test_step_does_not_complete_while_the_status_of_one_of_its_machines_is_out_of_date(name: str, scope: Scope) -> None:
    own = name.startswith("cp") is (scope is CP)
    dark = [rolled(s, NAMES) for s in (30, 60)]
    step = Step(scope=scope).see(rolled(0), *dark, *(rolled(s, (name,)) for s in (70, 80, 90, 100, 110, 120)))  # type: ignore[misc,arg-type]
    assert (Exit.DONE in step.exits) is False or not own
    stale_true = {name.replace("-", "_"): {"is_status_stale": True}}
    step = Step(scope=scope).see(*(rolled(s, **stale_true) for s in (0, 10, 20, 30, 40, 50, 59)))  # type: ignore[misc,arg-type]
    assert (Exit.DONE in step.exits) is False or not own


@pytest.mark.parametrize(
    "changes",
    [{"is_status_stale": True}, {"ready_status": Ready.UNKNOWN, "is_status_stale": True, "is_connection_down": True}],
)
def test_preflight_never_reports_the_cluster_as_up_to_date_while_a_machines_status_is_stale(
    changes: dict[str, object],
) -> None:
    seen = snapshot(machine("cp-1"), machine("cp-2", **changes), machine("cp-3"))
    make_poll = build_poll(RunState(started_at=after(0)), seen, parameters())
    assert preflight(make_poll, LeaseState(), None, None).decision is not Decision.CONVERGED


def test_machine_hidden_by_an_api_outage_does_not_fail_the_run_while_another_is_being_deleted() -> None:
    rolling = [deleting("w-1", since=after(-20)) if m.name == "w-1" else m for m in cluster()]
    step = Step(scope=WORKERS).see(
        make_poll(0, machines=rolling), make_poll(30, NAMES, machines=rolling), make_poll(90, NAMES, machines=rolling)
    )
    assert step.see(make_poll(100, ("w-2",), machines=rolling)).last.exit is None
    assert step.see(make_poll(110, ("w-3",), machines=rolling, w_2=FALSE)).last.exit is Exit.REFUSED

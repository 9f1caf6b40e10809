"""Tests of the state in the Lease: which remediation actions count, which are pruned, and its serialization."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.checkpoint import extract_persisted_state
from guards.core.lease_state import (
    Action,
    ActionState,
    LastRun,
    LeaseState,
    RemediationRecord,
    find_budgeted_remediations,
    find_refused_reboots,
    prune_remediations,
    with_remediation,
    with_remediation_state,
    without_remediation,
)
from guards.core.rollout.advance import build_poll
from guards.core.run_state import RunState
from guards.kube.lease.annotations import encode_lease_state, parse_lease_state
from tests.support.core.builders import NOON, WORKERS, down, old, parameters, pool, snapshot

ACT = RemediationRecord(
    action=Action.REBOOT,
    machine_name="w-1",
    machine_uid="uid-w-1",
    recorded_at=NOON,
    run_uid="run-1",
    pool_uid="uid-workers",
    pool_generation=1,
    state=ActionState.INTENDED,
    boot_time=1_767_000_000,
    evidence="no progress for 30m",
)


def seen(hours: float, generation: int = 1, *gone: str) -> object:
    machines = [one for one in (old("w-1"), old("w-2"), old("w-3")) if one.name not in gone]
    pools = (pool(WORKERS, generation=generation),)
    return snapshot(*machines, at=NOON + timedelta(hours=hours), pools=pools)


@pytest.mark.parametrize(
    ("hours", "generation", "counts"),
    [(1, 1, True), (1, 2, True), (25, 1, True), (24, 2, False), (25, 2, False)],
    ids=["today", "today-new-generation", "same-generation", "a-day-ago", "neither"],
)
def test_remediation_counts_towards_max_remediations_until_it_is_a_day_old_and_the_spec_has_changed(
    hours: float, generation: int, counts: bool
) -> None:
    lease_state = LeaseState(remediations=(replace(ACT, state=ActionState.PROVEN),))
    assert bool(find_budgeted_remediations(lease_state, seen(hours, generation))) is counts  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("hours", "generation", "gone", "state", "kept"),
    [
        (25, 2, ("w-1",), ActionState.PROVEN, False),
        (25, 2, (), ActionState.PROVEN, True),
        (1, 2, ("w-1",), ActionState.PROVEN, True),
        (25, 1, ("w-1",), ActionState.PROVEN, True),
        (25, 2, ("w-1",), ActionState.UNKNOWN, True),
        (1, 2, ("w-1",), ActionState.REFUSED, True),
        (24, 2, ("w-1",), ActionState.REFUSED, False),
    ],
    ids=["for-ever-done", "machine-is-there", "today", "same-generation", "open", "refused-today", "refused-a-day-ago"],
)
def test_remediation_record_is_dropped_once_its_machine_is_gone_and_it_no_longer_uses_up_the_budget(
    hours: float, generation: int, gone: tuple[str, ...], state: ActionState, kept: bool
) -> None:
    lease_state = LeaseState(remediations=(replace(ACT, state=state),))
    assert (
        bool(
            prune_remediations(
                lease_state, seen(hours, generation, *gone), {f"uid-{name}" for name in gone}
            ).remediations
        )
        is kept
    )  # type: ignore[arg-type]


def test_same_remediation_action_cannot_be_recorded_twice_for_a_machine() -> None:
    lease_state = with_remediation(LeaseState(), ACT)
    with pytest.raises(AssertionError, match="once-only"):
        with_remediation(lease_state, replace(ACT, run_uid="run-2"))
    assert with_remediation(lease_state, replace(ACT, action=Action.DELETE)).remediations[1].action is Action.DELETE


def test_lookup_of_refused_remediation_actions_returns_only_those_of_the_given_machine() -> None:
    refused = [replace(ACT, machine_uid=uid, state=ActionState.REFUSED) for uid in ("uid-w-1", "uid-w-2")]
    done = replace(ACT, action=Action.DELETE, state=ActionState.PROVEN)
    assert find_refused_reboots(LeaseState(remediations=(*refused, done)), "uid-w-1") == (refused[0],)


def test_record_of_a_reboot_or_delete_cannot_be_withdrawn_once_the_request_was_sent() -> None:
    lease_state = with_remediation(LeaseState(), ACT)
    assert without_remediation(lease_state, ACT).remediations == ()
    with pytest.raises(AssertionError):
        without_remediation(lease_state, replace(ACT, state=ActionState.SENT))


def test_lease_state_round_trips_through_annotations() -> None:
    poll = snapshot(down("w-1"), old("w-2"), old("w-3"))
    run_state = build_poll(RunState(started_at=NOON), poll, parameters()).run_state
    lease_state = LeaseState(
        remediations=(
            replace(ACT, state=ActionState.PROVEN),
            replace(ACT, action=Action.DELETE, recorded_at=NOON + timedelta(hours=1)),
        ),
        last_run=LastRun("run-1", "capi-x", {"uid-workers": 1}, 3, "two machines are down", NOON),
        saved_by_run_uid="run-1",
        saved_by_step="workers",
        run_state=extract_persisted_state(run_state),
    )
    written = {key: value for key, value in encode_lease_state(lease_state).items() if value is not None}
    lease = {"kind": "Lease", "metadata": {"namespace": "default", "name": "capi-rollout-a", "annotations": written}}
    assert set(written) == {f"capi-rollout/{name}" for name in ("budget", "intent", "outcome", "progress")}
    assert parse_lease_state(lease) == lease_state
    assert parse_lease_state({"kind": "Lease", "metadata": {}}) == LeaseState()


def test_storing_the_result_of_a_remediation_action_keeps_the_order_of_the_actions_in_the_lease() -> None:
    lease_state = with_remediation(with_remediation(LeaseState(), ACT), replace(ACT, action=Action.DELETE))
    after = with_remediation_state(lease_state, ACT, ActionState.PROVEN)
    assert [act.state for act in after.remediations] == [ActionState.PROVEN, ActionState.INTENDED]


def test_remediation_that_follows_a_refused_reboot_counts() -> None:
    lease_state = LeaseState(remediations=(replace(ACT, state=ActionState.REFUSED), ACT))
    assert find_budgeted_remediations(lease_state, snapshot()) == (ACT,)

"""Machine phases and duration estimates, derived from the other machines of the pool."""

from datetime import timedelta

import pytest

from guards.core.lease_state import LeaseState, ReplacementDurations
from guards.core.model import Machine, Snapshot
from guards.core.observations import LifecycleStage, Milestone
from guards.core.poll import Poll
from guards.core.rollout.tracking.replacements import MAX_STORED_POOLS, measure_pace, updated_paces
from guards.core.run_state import RunState
from guards.kube.lease.annotations import PACE_KEY, encode_lease_state, parse_lease_state
from guards.shared.values import Ready
from tests.support.core.builders import (
    CP,
    LONG_AGO,
    NOON,
    WORKERS,
    after,
    deleting,
    down,
    machine,
    make_run_state,
    old,
    parameters,
    pool,
    snapshot,
    stale,
    starting,
)
from workflows.live.progress import (
    Delay,
    Phase,
    PoolTimings,
    Source,
    classify_delay,
    estimate_time_left,
    machine_phase,
    measure_timings,
    phase_started_at,
)

MINUTE = timedelta(minutes=1)
NEW = [machine(f"w-{n}", created_at=after(60 * n), ready_since=after(60 * (n + 6))) for n in (-32, -22, -12)]
"""Three new workers, created ten minutes apart and each Ready after six. A fourth was due two minutes ago."""


@pytest.mark.parametrize(
    ("seen", "expected", "began"),
    [
        (machine("w-1"), Phase.DONE, None),
        (old("w-1"), Phase.OUTDATED, None),
        (deleting("w-1", after(-60)), Phase.DELETING, after(-60)),
        (starting("w-1", after(-60)), Phase.INSTALLING, after(-60)),
        (starting("w-1", after(-60), infrastructure_ready=True), Phase.BOOTING, after(-60)),
        (starting("w-1", after(-60), is_status_stale=True), Phase.INSTALLING, after(-60)),
        (down("w-1"), Phase.NOT_READY, LONG_AGO),
        (stale("w-1"), Phase.UNSEEN, LONG_AGO),
        (machine("w-1", available_status=Ready.FALSE), Phase.SETTLING, LONG_AGO),
        (machine("cp-1", available_status=Ready.UNKNOWN), Phase.DONE, None),
        (machine("w-1", in_place_update_message="kubelet"), Phase.UPDATING, LONG_AGO),
    ],
)
def test_machine_gets_the_displayed_phase_such_as_deleting_or_booting_that_matches_its_state(
    seen: Machine, expected: Phase, began: object
) -> None:
    assert (machine_phase(seen), phase_started_at(seen)) == (expected, began)


def test_usual_durations_are_derived_from_machine_timestamps() -> None:
    found = measure_pace(NEW)
    assert found == ReplacementDurations(replacement_duration=10 * MINUTE, startup_duration=6 * MINUTE, sample_size=3)
    usual = PoolTimings(found, Source.THIS_ROLL)
    assert (usual.phase_duration(Phase.DELETING), usual.phase_duration(Phase.BOOTING)) == (4 * MINUTE, 6 * MINUTE)
    assert usual.phase_duration(Phase.SETTLING) is None


def test_machines_created_at_the_same_time_give_no_estimate_of_the_interval_between_replacements() -> None:
    together = [machine(f"w-{n}", created_at=after(n), ready_since=after(360 + n)) for n in (1, 2, 3)]
    assert measure_pace(together) == ReplacementDurations(None, 6 * MINUTE, 3)


# -- durations stored for the next rollout


BEFORE = {
    str(pool(WORKERS)): ReplacementDurations(
        replacement_duration=20 * MINUTE, startup_duration=15 * MINUTE, sample_size=3
    )
}


def seen(snapshot: Snapshot, minutes: float = -60) -> Poll:
    """Return the poll of a run that started `minutes` after noon."""
    return Poll(snapshot, RunState(started_at=after(60 * minutes)), parameters())


def test_completed_rollout_overwrites_the_stored_replacement_durations() -> None:
    assert updated_paces(BEFORE, seen(snapshot(*NEW))) == {str(pool(WORKERS)): measure_pace(NEW)}


FOUR = (pool(WORKERS, replicas=4),)


@pytest.mark.parametrize(
    "poll",
    [seen(snapshot(*NEW, old("w-7"), pools=FOUR)), seen(snapshot(*NEW), minutes=-15), seen(snapshot())],
    ids=["goes on", "was somebody else's", "nothing was replaced"],
)
def test_stored_time_estimates_are_kept_if_this_run_did_not_complete_a_rollout(poll: Poll) -> None:
    assert updated_paces(BEFORE, poll) == BEFORE


def test_replacement_durations_are_stored_only_for_the_most_recently_rolled_out_pools() -> None:
    many = {f"MachineDeployment w-{n}": BEFORE[str(pool(WORKERS))] for n in range(MAX_STORED_POOLS)}
    found = list(updated_paces({**BEFORE, **many}, seen(snapshot(*NEW))))
    assert (len(found), found[0], found[-1]) == (MAX_STORED_POOLS, "MachineDeployment w-1", str(pool(WORKERS)))


def test_replacement_durations_stored_in_the_lease_are_read_back_unchanged() -> None:
    kept = {key: text for key, text in encode_lease_state(LeaseState(durations_by_pool=BEFORE)).items() if text}
    assert list(kept) == [PACE_KEY]
    lease = {"name": "capi-rollout-homelab", "namespace": "default"}
    assert parse_lease_state({"metadata": lease | {"annotations": kept}}) == LeaseState(durations_by_pool=BEFORE)
    assert parse_lease_state({"metadata": lease | {"annotations": {PACE_KEY: "[1]"}}}) == LeaseState()


# -- remaining time


def left(*machines: Machine, **before: ReplacementDurations) -> tuple[timedelta, Source] | None:
    poll = seen(snapshot(*machines, at=NOON))
    found = estimate_time_left(poll, measure_timings(poll.snapshot, LeaseState(durations_by_pool=before)))
    return found and (found.remaining, found.source)


def test_time_left_is_estimated_from_the_previous_rollout_or_else_from_the_current_one() -> None:
    rolling = (*NEW, starting("w-7", after(-120)), old("w-3"))
    assert left(*rolling) == (10 * MINUTE + 4 * MINUTE, Source.THIS_ROLL)
    assert left(*rolling, **BEFORE) == (20 * MINUTE + 13 * MINUTE, Source.LAST_ROLL)


def test_time_left_for_missing_replica_is_the_usual_startup_time() -> None:
    assert left(*NEW[:2]) == (6 * MINUTE, Source.THIS_ROLL)


def test_time_estimate_for_workers_includes_the_control_plane_upgrade_that_they_must_wait_for() -> None:
    """Cluster API creates no worker during a control-plane version change, unless that preflight check is skipped."""
    before = {str(pool(scope)): ReplacementDurations(10 * MINUTE, 6 * MINUTE, 3) for scope in (CP, WORKERS)}

    def minutes(version: str, scope: str = "all", **changes: object) -> float | None:
        pools = pool(CP, version=version, replicas=1), pool(WORKERS, replicas=2, **changes)
        now = snapshot(old("cp-1", version="v1.9.0"), old("w-1"), old("w-2"), pools=pools)
        found = estimate_time_left(
            Poll(now, RunState(started_at=NOON), parameters(scope=scope)),
            measure_timings(now, LeaseState(durations_by_pool=before)),
        )
        return found and found.remaining / MINUTE

    assert minutes("v1.10.0") == minutes("v1.10.0", "workers") == 30
    assert minutes("v1.9.0") == minutes("v1.10.0", skipped_preflight_checks=("ControlPlaneIsStable",)) == 20
    assert minutes("v1.10.0", "control-plane") == 10
    del before[str(pool(CP))]
    assert minutes("v1.10.0", "workers") is None


def test_no_time_estimate_is_given_if_nothing_is_left_to_replace_or_no_durations_are_known() -> None:
    assert left() is None
    assert left(old("w-1", created_at=LONG_AGO), old("w-2"), old("w-3")) is None


def test_time_left_is_none_while_a_machine_is_stalled() -> None:
    assert left(*NEW, starting("w-7", after(-31 * 60)), old("w-3"), **BEFORE) is None


@pytest.mark.parametrize(
    ("minutes", "usual", "expected"),
    [
        (11, 5, Delay.SLOW), (10, 5, Delay.NONE), (31, 20, Delay.STALLED), (31, None, Delay.STALLED),
        (29, None, Delay.NONE), (29, 10, Delay.SLOW),
    ],
)  # fmt: skip
def test_machine_counts_as_slow_after_twice_the_usual_time_and_as_stalled_after_30_minutes(
    minutes: int, usual: int | None, expected: Delay
) -> None:
    one = starting("w-1", after(-60 * minutes))
    poll = Poll(snapshot(one), RunState(started_at=NOON), parameters())
    assert classify_delay(one, poll, None if usual is None else usual * MINUTE) is expected


def test_machine_that_takes_long_to_start_is_slow_but_not_stalled_if_it_recently_made_progress() -> None:
    """The machine was created 40 minutes ago, and its infrastructure became ready a minute ago."""
    one = starting("w-1", after(-40 * 60), infrastructure_ready=True)
    reached = {one.uid: Milestone(one.name, one.scope, LifecycleStage.INFRASTRUCTURE_READY, after(-60))}
    poll = Poll(snapshot(one), make_run_state(started_at=after(-41 * 60), milestones=reached), parameters())
    assert classify_delay(one, poll, 5 * MINUTE) is Delay.SLOW

"""Tests of how each poll updates the run state on which remediation decisions depend."""

from collections.abc import Iterable
from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.checkpoint import with_values
from guards.core.model import Machine, Snapshot
from guards.core.observations import PollStreak
from guards.core.rollout.advance import build_poll
from guards.core.run_state import RunState
from guards.shared.values import Ready
from tests.support.core.builders import (
    CLUSTER,
    CP,
    NOON,
    WORKERS,
    after,
    deleting,
    down,
    machine,
    parameters,
    snapshot,
    stale,
    starting,
)


def taught(looks: Iterable[Snapshot], **known: object) -> RunState:
    run_state = with_values(RunState(started_at=NOON), **known)  # type: ignore[arg-type]
    for poll in looks:
        run_state = build_poll(run_state, poll, parameters()).run_state
    return run_state


def at(second: float, *machines: Machine, **facts: object) -> Snapshot:
    return replace(snapshot(*machines, at=after(second)), **facts)  # type: ignore[arg-type]


def test_run_state_records_which_machines_were_already_down_at_the_first_poll() -> None:
    """Starting and deleting machines are not recorded as down before the run, because the run supervises them.

    Only the first poll counts.
    """
    first = at(0, down("w-1"), deleting("w-2"), starting("w-3"), machine("w-4"))
    assert taught([first]).failures.initially_down_uids == {"uid-w-1"}
    assert taught([first, at(10, down("w-1"), down("w-4"))]).failures.initially_down_uids == {"uid-w-1"}


def test_down_since_is_the_time_of_the_first_poll_that_saw_the_machine_down() -> None:
    """An unreachable machine counts as neither recovered nor newly down."""
    before, fell = at(0, machine("w-1")), at(10, down("w-1"))
    assert taught([before]).failures.down_since == {}
    assert taught([before, fell, at(20, down("w-1"))]).failures.down_since == {"uid-w-1": after(10)}
    assert taught([before, fell, at(20, stale("w-1"))]).failures.down_since == {"uid-w-1": after(10)}
    assert taught([before, at(10, stale("w-1"))]).failures.down_since == {}
    assert taught([before, fell, at(20, machine("w-1"))]).failures.down_since == {}


def test_recovered_machine_is_no_longer_recorded_as_unresponsive() -> None:
    silent = {"uid-w-1": NOON, "uid-w-2": NOON}
    assert taught(
        [at(0, down("w-1"), machine("w-2"))], talos_unreachable_since=silent
    ).failures.talos_unreachable_since == {"uid-w-1": NOON}


def test_run_state_keeps_the_first_detected_restore_from_backup_across_later_polls() -> None:
    assert taught([at(0)]).cluster.backup_restore_evidence == ""
    assert taught([at(0, backup_restore_evidence="went back"), at(10)]).cluster.backup_restore_evidence == "went back"
    assert (
        taught(
            [at(0, backup_restore_evidence="went back"), at(10, backup_restore_evidence="once more")]
        ).cluster.backup_restore_evidence
        == "went back"
    )


def test_run_state_remembers_an_in_place_update_separately_for_the_control_plane_and_the_workers() -> None:
    assert taught(
        [at(0, machine("w-1", in_place_update_message="kubelet")), at(10)]
    ).updates.in_place_update_scopes == {WORKERS}
    assert taught(
        [at(0, machine("cp-1", in_place_update_message="kubelet")), at(10, machine("w-1", in_place_update_message="x"))]
    ).updates.in_place_update_scopes == {
        CP,
        WORKERS,
    }


# R-sight: a minute of uninterrupted connectivity before a remediation action

OUT_OF_SIGHT = {"cluster": replace(CLUSTER, remote_connection_status=Ready.FALSE)}
JUMPED = {"server_clock_offset": timedelta(hours=1)}


@pytest.mark.parametrize(
    ("looks", "steady"),
    [
        ([at(0), at(30), at(60)], PollStreak(NOON, 3)),
        ([at(0), at(120)], PollStreak(NOON, 2)),
        ([at(0), at(121)], PollStreak(after(121), 1)),
        ([at(0), at(30, **OUT_OF_SIGHT)], None),
        ([at(0), at(30, **OUT_OF_SIGHT), at(60)], PollStreak(after(60), 1)),
        ([at(0), at(30, **JUMPED)], None),
        ([at(0), at(30, **JUMPED), at(60, **JUMPED)], None),
    ],
    ids=[
        "unbroken",
        "two minutes apart",
        "a gap",
        "out of sight",
        "in sight again",
        "the clock jumps",
        "it has jumped",
    ],
)
def test_count_of_uninterrupted_polls_restarts_after_a_long_gap_an_api_outage_or_a_clock_jump(
    looks: list[Snapshot], steady: PollStreak | None
) -> None:
    assert taught(looks).polls.steady_poll_streak == steady


def test_run_state_keeps_the_cluster_uid_and_the_pools_that_the_first_poll_saw() -> None:
    other = at(10, cluster=replace(CLUSTER, uid="another"))
    run_state = taught([at(0), other])
    assert run_state.cluster.cluster_uid == "uid-homelab"
    assert {pin.name for pin in run_state.pinned_pools.values()} == {"homelab-cp", "homelab-workers"}


def test_run_that_starts_during_an_api_outage_records_the_down_machines_after_the_outage() -> None:
    """A run may begin during an outage, when no machine's state is known."""
    dark = snapshot(*(stale(name) for name in ("cp-1", "cp-2", "cp-3", "w-1", "w-2", "w-3")))
    run_state = build_poll(RunState(started_at=NOON), dark, parameters()).run_state
    assert run_state.failures.initially_down_uids == frozenset()
    ill = down("w-1")
    run_state = build_poll(
        run_state, snapshot(ill, machine("w-2"), machine("w-3"), at=after(30)), parameters()
    ).run_state
    assert run_state.failures.initially_down_uids == {ill.uid}

"""Tests of a poll's complete verdict: exit code, status message, findings, next poll time and counts."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.model import Snapshot
from guards.core.verdict import Finding, Verdict
from guards.exits import Exit
from tests.support.core.builders import (
    CLUSTER,
    CP,
    NOON,
    WORKERS,
    after,
    deleting,
    down,
    machine,
    old,
    parameters,
    pool,
    snapshot,
)
from tests.support.core.looks import last
from tests.support.core.outages import NAMES, cluster, make_poll
from tests.support.messages import says

NOTE = "read at v1beta1"
NOTED = (Finding("note", NOTE),)
COUNTS = tuple(
    f"{scope}: 3/3 available, deleting 0 (none), notReady 0 (none)" for scope in ("control-plane", "workers")
)


def healthy(*seconds: float, **changes: object) -> list[Snapshot]:
    return [replace(snapshot(at=after(second), notes=(NOTE,)), **changes) for second in seconds]  # type: ignore[arg-type]


def test_finished_rollout_is_reported_with_a_success_message_findings_and_machine_counts() -> None:
    sentence = "control-plane: all 3 machines are up to date, available and stable"
    assert last(healthy(0, 15, 30), parameters(), CP) == Verdict(Exit.DONE, sentence, NOTED, machine_count_lines=COUNTS)


def test_run_lists_all_objects_afresh_before_it_reports_success() -> None:
    found = last(healthy(0, 15, 30, is_full_read=False), parameters(), CP)
    stays = "control-plane: done, must stay stable for 30s"
    assert found == Verdict(None, stays, NOTED, timedelta(0), COUNTS, needs_relist=True)
    assert last(healthy(0), parameters(), CP).message == stays


def test_timeout_message_names_what_the_run_was_waiting_for() -> None:
    machines = (down("w-1"), machine("w-2"), machine("w-3"))
    looks = [snapshot(*machines, at=after(second), notes=(NOTE,)) for second in (0, 600)]
    found = last(looks, parameters(workersTimeout="10m"), WORKERS)
    assert (found.exit, found.findings) == (Exit.TIMED_OUT, NOTED)
    assert says(
        found.message, "10m", "12:00:00 UTC", "w-1: NotReady", "kubectl -n default get machines.cluster.x-k8s.io"
    )


def test_timeout_message_mentions_waiting_for_stability_if_all_machines_are_already_healthy() -> None:
    found = last(healthy(0, 20), parameters(workersTimeout="20s"), WORKERS)
    assert found.exit is Exit.TIMED_OUT
    assert "waiting for stability; " in found.message


def test_workers_step_times_out_instead_of_waiting_forever_if_the_cluster_has_no_worker_pool() -> None:
    looks = [snapshot(pools=(pool(CP),), at=after(second)) for second in (0, 600)]
    assert last(looks, parameters(workersTimeout="10m"), WORKERS).exit is Exit.TIMED_OUT


@pytest.mark.parametrize(
    ("dark", "unread", "why"),
    [(NAMES, False, "no connection"), ((), True, "conditions of an older Cluster API")],
    ids=["unreachable", "upgrading"],
)
def test_lasting_outage_fails_the_run_and_names_its_cause(dark: tuple[str, ...], unread: bool, why: str) -> None:
    machines = [replace(one, has_only_legacy_conditions=unread) for one in cluster()]
    found = last(
        [make_poll(0), *(make_poll(second, dark, machines=machines) for second in (10, 610))], parameters(), CP
    )
    assert found.exit is Exit.TIMED_OUT
    assert says(found.message, "Cluster homelab", "10m", why)
    assert {finding.rule for finding in found.findings} == {"G4"}


def test_no_pause_commands_are_suggested_for_a_cluster_being_deleted() -> None:
    two = (deleting("w-1"), deleting("w-2"), old("w-3"))
    kept, leaving = (
        last([snapshot(*two, cluster=replace(CLUSTER, deleting=gone))], parameters(), WORKERS) for gone in (False, True)
    )
    assert leaving.message == kept.message
    assert kept.pause_commands
    assert not leaving.pause_commands


@pytest.mark.parametrize(("second", "within"), [(0, 30), (115, 5), (119.5, 1)])
def test_run_polls_again_by_the_end_of_the_grace_period_for_two_down_control_plane_machines(
    second: float, within: float
) -> None:
    pair = (deleting("cp-2", since=NOON), down("cp-4", created_at=NOON), old("cp-3"))
    found = last([snapshot(*pair, at=after(second))], parameters(handoverGrace="2m"), CP)
    assert (found.exit, found.max_poll_interval) == (None, timedelta(seconds=within))


def test_next_poll_is_due_after_the_poll_interval_if_no_deadline_is_closer() -> None:
    seen = snapshot(old("cp-1"), machine("cp-2"), machine("cp-3"))
    assert last([seen], parameters(pollInterval="25s"), CP).max_poll_interval == timedelta(seconds=25)

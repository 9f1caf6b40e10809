"""When the proof for a dead worker takes the place of a `storage` entry's checks, one poll at a time."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.gate.conditions.removal_checks import checks_replaced_by_proof, health_check_waits
from guards.core.gate.machines.removals import Loss, Removal, removal_candidates
from guards.core.outcomes import ProbeResults, UnprovenCopy
from guards.core.poll import Poll
from guards.shared.check_specs import encode_checks
from guards.shared.storage import Disks, StorageEntry, StorageKind, encode_storage
from tests.support.core.builders import NOON, after
from tests.support.gate.builders import FAILING
from tests.support.gate.polls import cases, machine_of, make_poll, permit, pool_of, record, with_machine, with_snapshot
from workflows.site.storage_levels import storage_entry_checks

ROOK = StorageEntry(StorageKind.ROOK, Disks.WIPED, "rook-ceph")
CHECKS = storage_entry_checks(ROOK)


def degraded(*doubts: str, w: str = "old+off old old", **state) -> Poll:
    """Return a poll at which Rook's checks fail, and these are the doubts about the copies on w-1."""
    poll = make_poll(w=w, storage=encode_storage([ROOK]), checks=encode_checks(CHECKS), **state)
    results = ProbeResults(NOON, unproven_copies={machine_of(poll, "w-1").uid: tuple(map(UnprovenCopy, doubts))})
    return with_snapshot(poll, check_readings=dict.fromkeys(CHECKS, FAILING), probe_results=results)


def removal_of_w1(poll: Poll) -> Removal:
    return Removal(permit("w-old", 2), (machine_of(poll, "w-1"),), Loss.BROKEN)


def waits(poll: Poll) -> list[tuple[str, bool]]:
    return [(wait.rule, wait.urgent) for wait in health_check_waits(poll, pool_of(poll, "w"), removal_of_w1(poll))]


def test_proof_alone_decides() -> None:
    assert waits(degraded()) == []
    assert waits(degraded("no copy")) == [("last-copy", True)]
    assert waits(degraded("no copy", repair=True, repair_machines="w-1")) == []


@pytest.mark.parametrize(("seconds", "expected"), [(299, ("check", False)), (300, ("last-copy", True))])
def test_missing_proof_pages_five_minutes_after_the_failure(seconds: int, expected: tuple[str, bool]) -> None:
    poll = with_machine(degraded("no copy", repair_after="1m"), "w-1", node_ready_since=after(-seconds))
    assert waits(poll) == [expected]


CHECKS_STAY = {
    "it may be rebooting": {"w": "old+rebooting old old"},
    "another worker is down": {"w": "old+off old+rebooting old"},
    "the pool lacks a machine": {"w": "old+off old"},
    "another replacement has begun": {"w": "old+off old new", "records": [record("w", "w-3")]},
}


@pytest.mark.parametrize("state", **cases(CHECKS_STAY))
def test_checks_stay_unless_a_broken_worker_is_all_that_the_storage_lacks(state: dict) -> None:
    poll = degraded(**state)
    assert checks_replaced_by_proof(poll, machine_of(poll, "w-1")) == []


def test_checks_stay_if_the_controller_could_pick_a_healthy_worker() -> None:
    poll = degraded(w_pool={"deletion_order": "Oldest"})
    born = {f"w-{number}": NOON - timedelta(280, number * 30) for number in (1, 2, 3)}  # their priorities converge
    machines = (replace(each, created_at=born.get(each.name, each.created_at)) for each in poll.snapshot.machines)
    poll = with_snapshot(poll, machines=tuple(machines))
    assert len(removal_candidates(poll, pool_of(poll, "w"), removal_of_w1(poll))) == 3
    assert waits(poll) == [("check", True)] * len(CHECKS)

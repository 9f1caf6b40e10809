"""The Lease lock: the Lease's content after each operation, and what a run reads from it."""

from typing import Any

import pytest

from guards.core.lease_state import Action, ActionState, LastRun, LeaseState, RemediationRecord
from guards.core.request_record import Ending
from guards.core.stops.beginning import with_stop
from guards.kube.access import LEASE
from guards.kube.errors import Conflict
from guards.kube.lease.lock import LeaseLock, LeaseLost, UnreadableLease
from guards.kube.lease.requests import read_request_record, update_request_record
from guards.simulator import faults
from guards.simulator.simulation import RUN_NAMESPACE, Simulation
from tests.support.messages import says
from tests.support.remediation.bench import LEASE_NAME, RUN, UID, Bench
from tests.support.remediation.leases import OTHER, put_bare_lease, put_lease, stored
from tests.support.simulator import extra_faults

ME = f"{RUN_NAMESPACE}/{RUN}/{UID}"


@pytest.fixture
def bench() -> Bench:
    return Bench()


@pytest.fixture
def world(bench: Bench) -> Simulation:
    return bench.simulation


def fence(bench: Bench) -> LeaseLock:
    """Return a fresh LeaseLock, as a newly started process of the run would have."""
    return LeaseLock(bench.simulation, bench.simulation, bench.settings())


def holding(bench: Bench, ledger: LeaseState | None = None) -> LeaseLock:
    mine = fence(bench)
    assert mine.acquire(first_pod=True) is None
    if ledger is not None:
        mine.write(ledger)
    return mine


def lease(world: Simulation) -> dict[str, Any]:
    return dict(world.get(LEASE, "default", LEASE_NAME))


def outcome(exit: int | None, run: str = UID, sentence: str = "as its step says") -> LastRun:
    return LastRun(run, RUN, {"uid-pool": 7}, exit, sentence, Simulation().now())


def test_new_lease_has_holder_identity_and_timestamps(bench: Bench, world: Simulation) -> None:
    holding(bench)
    now = f"{world.now():%Y-%m-%dT%H:%M:%S.%fZ}"
    found = lease(world)
    assert (found["apiVersion"], found["kind"]) == ("coordination.k8s.io/v1", "Lease")
    assert (found["metadata"]["name"], found["metadata"]["namespace"]) == (LEASE_NAME, "default")
    assert found["spec"] == {
        "holderIdentity": ME,
        "leaseDurationSeconds": 60,
        "leaseTransitions": 0,
        "acquireTime": now,
        "renewTime": now,
    }


def test_later_pod_of_same_run_keeps_the_lease(bench: Bench, world: Simulation) -> None:
    holding(bench)
    began = world.now()
    world.advance(600)
    later = fence(bench)
    assert later.renewed_at is None
    assert later.acquire(first_pod=False) is None
    assert later.is_held
    assert later.renewed_at == began


@pytest.mark.parametrize("spec", [None, {}], ids=["no spec", "empty spec"])
def test_first_pod_acquires_precreated_empty_lease(
    bench: Bench, world: Simulation, spec: dict[str, Any] | None
) -> None:
    put_bare_lease(world, spec)
    assert fence(bench).acquire(first_pod=True) is None
    assert lease(world)["spec"]["holderIdentity"] == ME


def test_restarted_pod_treats_a_lease_without_a_holder_or_state_as_deleted(bench: Bench, world: Simulation) -> None:
    put_bare_lease(world, {})
    later = fence(bench)
    assert f"Lease {LEASE_NAME} was deleted" in later.acquire(first_pod=False)
    assert later.lost_reason


@pytest.mark.parametrize("holders", [0, 4])
def test_released_lease_is_acquired_immediately(bench: Bench, world: Simulation, holders: int) -> None:
    put_lease(world, {})
    faults.edit_lease(world, LEASE_NAME, leaseTransitions=holders)
    world.advance(5)
    mine = holding(bench)
    spec = lease(world)["spec"]
    assert (spec["holderIdentity"], spec["leaseTransitions"]) == (ME, holders + 1)
    assert spec["acquireTime"] == spec["renewTime"] == f"{world.now():%Y-%m-%dT%H:%M:%S.%fZ}"
    assert mine.renewed_at is None, "what was written before was not this run's"


def test_lease_of_dead_run_is_taken_over_after_lease_duration(bench: Bench, world: Simulation) -> None:
    put_lease(world, {}, OTHER)
    mine = fence(bench)
    assert says(mine.acquire(first_pod=True), OTHER, "in 60s")
    world.advance(59)
    assert mine.acquire(first_pod=True).endswith("taken over in 1s")
    world.advance(1)
    assert mine.acquire(first_pod=True) is None


@pytest.mark.parametrize(
    ("holder", "phase", "told"),
    [
        (OTHER, "Running", f"held by Workflow {RUN_NAMESPACE}/other, which is running"),
        (
            "elsewhere/other/uid-2",
            "Failed",
            f'kubectl -n default patch lease {LEASE_NAME} --type merge -p \'{{"spec":{{"holderIdentity":""}}}}\'',
        ),
        ("somebody", "Failed", "held by 'somebody', which is not a Workflow"),
        ("a//b", "Failed", "held by 'a//b', which is not a Workflow"),
    ],
    ids=["alive", "in a namespace that cannot be read", "no identity", "half an identity"],
)
def test_lease_of_running_or_unknown_holder_is_never_taken_over(
    bench: Bench, world: Simulation, holder: str, phase: str, told: str
) -> None:
    put_lease(world, {}, holder)
    world.put_workflow("other", "uid-2", phase=phase)
    mine = fence(bench)
    for _ in range(3):
        assert told in mine.acquire(first_pod=True)
        world.advance(600)
    assert told in mine.read_without_acquiring()[1]
    assert not mine.lost_reason


@pytest.mark.parametrize("phase", ["Succeeded", "Failed", "Error"])
def test_lease_held_by_a_finished_workflow_does_not_block_a_new_run(
    bench: Bench, world: Simulation, phase: str
) -> None:
    put_lease(world, LeaseState(last_run=outcome(3, "uid-2")), OTHER)
    world.put_workflow("other", "uid-2", phase=phase)
    assert fence(bench).read_without_acquiring() == (LeaseState(last_run=outcome(3, "uid-2")), None)


@pytest.mark.parametrize(("holder", "told"), [("", "none"), (OTHER, OTHER)])
@pytest.mark.parametrize(
    "kept",
    [
        LeaseState(last_run=outcome(None)),
        LeaseState(
            remediations=(
                RemediationRecord(Action.REBOOT, "w", "uid-w", Simulation().now(), UID, "p", 1, ActionState.PROVEN),
            )
        ),
    ],
    ids=["its outcome", "its act"],
)
def test_run_treats_its_lease_as_lost_once_the_lease_names_another_holder_or_none(
    bench: Bench, world: Simulation, kept: LeaseState, holder: str, told: str
) -> None:
    put_lease(world, kept, holder)
    later = fence(bench)
    why = f"Lease {LEASE_NAME} is no longer held by this run (holder: {told})"
    assert later.acquire(first_pod=False) == why
    assert later.lost_reason == why


def test_writing_to_the_lease_without_holding_it_raises_an_error(bench: Bench) -> None:
    with pytest.raises(LeaseLost, match=f"Lease {LEASE_NAME} is not held"):
        fence(bench).write(LeaseState())


def test_writing_an_empty_state_to_the_lease_removes_the_annotations_of_the_previous_state(
    bench: Bench, world: Simulation
) -> None:
    mine = holding(bench, LeaseState(last_run=outcome(3)))
    assert set(stored(world)) == {"capi-rollout/outcome"}
    mine.write(LeaseState())
    assert stored(world) == {}
    assert set(lease(world)) == {"apiVersion", "kind", "metadata", "spec"}


def test_two_processes_of_one_run_detect_each_others_writes_to_the_lease(bench: Bench) -> None:
    first, second = holding(bench), holding(bench)
    assert first.confirm_unchanged()
    second.write(LeaseState(last_run=outcome(None)))
    with pytest.raises(Conflict, match=f"Lease {LEASE_NAME} was modified concurrently"):
        first.write(LeaseState())
    assert first.lease_state == second.lease_state == LeaseState(last_run=outcome(None))
    second.write(LeaseState(last_run=outcome(3)))
    assert not first.confirm_unchanged(), "it says what this process did not know"
    assert first.confirm_unchanged()
    assert not fence(bench).confirm_unchanged(), "who has never read it has known nothing"


@pytest.mark.parametrize(
    ("change", "told"),
    [
        ({"holderIdentity": ""}, "was released externally"),
        ({"holderIdentity": OTHER}, f"was taken by {OTHER}"),
        (None, "was deleted"),
    ],
    ids=["emptied", "taken", "deleted"],
)
@pytest.mark.parametrize("check", ["confirm_unchanged", "require_holder"])
def test_lease_loss_reports_whether_released_taken_or_deleted(
    bench: Bench, world: Simulation, change: dict[str, Any] | None, told: str, check: str
) -> None:
    mine = holding(bench)
    getattr(mine, check)()
    if change is None:
        extra_faults.drop_lease(world, LEASE_NAME)
    else:
        faults.edit_lease(world, LEASE_NAME, **change)
    with pytest.raises(LeaseLost, match=f"Lease {LEASE_NAME} {told}"):
        getattr(mine, check)()
    assert mine.lost_reason == f"Lease {LEASE_NAME} {told}"
    assert mine.is_held is False


def test_holder_check_learns_what_another_process_of_the_run_has_written(bench: Bench) -> None:
    first, second = holding(bench), holding(bench)
    second.write(LeaseState(last_run=outcome(3)))
    first.require_holder()
    assert first.lease_state == LeaseState(last_run=outcome(3))


def test_lost_lease_is_never_reacquired(bench: Bench, world: Simulation) -> None:
    """Check that a lost Lease is never recreated, even by a run's first pod, because the old one held this run's
    remediation records.
    """
    mine = holding(bench)
    extra_faults.drop_lease(world, LEASE_NAME)
    with pytest.raises(LeaseLost):
        mine.confirm_unchanged()
    assert mine.acquire(first_pod=True) == mine.lost_reason is not None
    assert world.find("Lease", LEASE_NAME) is None


def test_reading_the_lease_reports_no_other_holder_if_it_is_free_or_held_by_this_run(
    bench: Bench, world: Simulation
) -> None:
    assert fence(bench).read_without_acquiring() == (LeaseState(), None)
    holding(bench, LeaseState(last_run=outcome(None)))
    assert fence(bench).read_without_acquiring() == (LeaseState(last_run=outcome(None)), None), "it is this run's own"
    fence(bench).release()
    assert fence(bench).read_without_acquiring() == (LeaseState(last_run=outcome(None)), None), "it is nobody's"
    record = world.find("Lease", LEASE_NAME)
    assert record is not None
    record.annotations["capi-rollout/budget"] = "[{]"
    with pytest.raises(UnreadableLease, match="annotation capi-rollout/budget cannot be read"):
        fence(bench).read_without_acquiring()


def test_run_treats_its_lease_as_lost_when_a_lease_annotation_cannot_be_parsed(bench: Bench, world: Simulation) -> None:
    mine = holding(bench)
    record = world.find("Lease", LEASE_NAME)
    assert record is not None
    record.annotations["capi-rollout/budget"] = "[{]"
    world.touch(record)
    with pytest.raises(LeaseLost, match="annotation capi-rollout/budget cannot be read"):
        mine.confirm_unchanged()
    assert "capi-rollout/budget" in mine.lost_reason


# the end of a run


@pytest.mark.parametrize(
    ("known", "stored"),
    [
        (outcome(None), (4, "told by the report", {"uid-pool": 7})),
        (outcome(3), (3, "as its step says", {"uid-pool": 7})),
        (outcome(None, run="uid-of-another"), (None, "as its step says", {"uid-pool": 7})),
    ],
    ids=["its steps could not say", "its step has said", "another run's"],
)
def test_releasing_the_lease_stores_the_run_result_unless_a_step_has_already_stored_one(
    bench: Bench, world: Simulation, known: LastRun, stored: tuple[int | None, str, dict[str, int]]
) -> None:
    holding(bench, LeaseState(last_run=known))
    told = LastRun(UID, RUN, {}, 4, "told by the report", world.now())
    fence(bench).release(told)
    kept = fence(bench).read_without_acquiring()[0].last_run
    assert kept is not None
    assert (kept.exit, kept.message, kept.pool_generations) == stored
    assert lease(world)["spec"]["holderIdentity"] == ""


def test_only_holder_can_release_lease(bench: Bench, world: Simulation) -> None:
    put_lease(world, {}, OTHER)
    fence(bench).release()
    assert lease(world)["spec"]["holderIdentity"] == OTHER


def test_releasing_the_lease_does_not_erase_an_earlier_runs_stored_failure(bench: Bench, world: Simulation) -> None:
    earlier, held = LastRun("uid-0", "run-0", {"pool": 1}, 3, "two were down", world.now()), fence(bench)
    held.acquire(first_pod=True)
    held.write(LeaseState(last_run=LastRun(UID, RUN, {}, None, "", world.now(), earlier)))
    held.release(LastRun(UID, RUN, {}, 0, "done", world.now()))
    assert held.read_without_acquiring()[0].last_run == LastRun(UID, RUN, {}, 0, "done", world.now(), earlier)


def record_a_stop(bench: Bench) -> None:
    update_request_record(bench.simulation, bench.settings(), lambda record: with_stop(record, bench.simulation.now()))


def test_a_recorded_stop_does_not_fail_the_holders_write(bench: Bench, world: Simulation) -> None:
    mine = holding(bench)
    record_a_stop(bench)
    mine.write(LeaseState(last_run=outcome(4)))
    assert fence(bench).read_without_acquiring()[0].last_run == outcome(4)
    assert read_request_record(world, bench.settings()).run_ending is Ending.STOPPED


@pytest.mark.parametrize(("seconds", "written"), [(1, LeaseState()), (0, LeaseState(last_run=outcome(3)))])
def test_a_recorded_stop_hides_no_write_of_another_pod(bench: Bench, seconds: int, written: LeaseState) -> None:
    mine = holding(bench)
    bench.simulation.advance(seconds)
    holding(bench, written)
    record_a_stop(bench)
    with pytest.raises(Conflict):
        mine.write(LeaseState(last_run=outcome(4)))
    assert fence(bench).read_without_acquiring()[0] == written

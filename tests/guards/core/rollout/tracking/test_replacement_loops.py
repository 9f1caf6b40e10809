"""Replacing the same replica again and again is not progress."""

from collections.abc import Callable, Iterable
from dataclasses import replace

import pytest

from guards.core.checkpoint import extract_persisted_state
from guards.core.lease_state import LeaseState
from guards.core.model import Machine, MachineSet, Snapshot
from guards.core.run_state import record_action_as_progress
from guards.exits import Exit
from guards.kube.lease.annotations import encode_lease_state, parse_lease_state
from tests.support.core.builders import CP, WORKERS, after, deleting, machine, old, pool, snapshot, starting
from tests.support.core.outages import Step

HOUR = 3600
Life = Callable[[str], list[Machine]]
LIVES: dict[str, Life] = {
    "no node": lambda name: [
        starting(name),
        starting(name, infrastructure_ready=True),
        deleting(name, outdated_reasons=()),
    ],
    "never Ready": lambda name: [starting(name), starting(name, node_name=name), deleting(name, outdated_reasons=())],
    "briefly Ready": lambda name: [starting(name), machine(name), deleting(name, outdated_reasons=())],
    "born outdated": lambda name: [starting(name, outdated_reasons=("config",)), old(name), deleting(name)],
}


def loop(life: Life, machines: int) -> list[Snapshot]:
    """Return snapshots of `machines` successive replacements of one replica, each lasting ten minutes."""
    states = [state for number in range(machines) for state in life(f"w-new-{number}")]
    return [snapshot(state, old("w-2"), old("w-3"), at=after(200 * n)) for n, state in enumerate(states)]


def times_out_at(polls: Iterable[Snapshot], *, restarts: bool = False, step: Step | None = None) -> float | None:
    step = step or Step(scope=WORKERS)
    for seen in polls:
        second = (seen.taken_at - after(0)).total_seconds()
        if step.see(seen).last.exit is not None:
            assert step.last.exit is Exit.TIMED_OUT, step.last.message
            return second
        if restarts:
            assert step.run_state is not None
            stored = {
                key: value
                for key, value in encode_lease_state(
                    LeaseState(run_state=extract_persisted_state(step.run_state))
                ).items()
                if value
            }
            step.run_state = parse_lease_state({"kind": "Lease", "metadata": {"annotations": stored}}).run_state
            step.restart(second + 10)
    return None


@pytest.mark.thorough
@pytest.mark.parametrize("restarts", [False, True], ids=["one pod", "a pod for each poll"])
@pytest.mark.parametrize("life", LIVES)
def test_run_times_out_if_the_same_replica_is_replaced_over_and_over(life: str, restarts: bool) -> None:
    step = Step(scope=WORKERS)
    second = times_out_at(loop(LIVES[life], 30), restarts=restarts, step=step)
    assert second is not None
    assert HOUR <= second <= HOUR + 3 * 600
    assert "were lost" in step.last.message


def test_progress_timeout_restarts_when_a_new_machine_is_deleted_by_hand_and_recreated() -> None:
    states = {0: starting("w-4"), 3000: deleting("w-4"), 3200: starting("w-5"), 6500: starting("w-5", node_name="n")}
    polls = [snapshot(state, old("w-2"), old("w-3"), at=after(second)) for second, state in states.items()]
    assert times_out_at([*polls, replace(polls[-1], taken_at=after(6500 + HOUR - 1))]) is None


@pytest.mark.thorough
@pytest.mark.parametrize("event", ["Ready", "commit", "new MachineSet", "remediation", None])
def test_count_of_failed_machine_replacements_is_reset_by_progress_such_as_a_ready_machine(
    event: str | None,
) -> None:
    step = Step(scope=WORKERS).see(*loop(LIVES["no node"], 5))
    assert step.run_state is not None
    if event == "remediation":
        step.run_state = record_action_as_progress(step.run_state, WORKERS, after(2900), "deleted")
    spec = {"commit": {"generation": 2}, "new MachineSet": {"machine_sets": (MachineSet("next", "next", 1, 1, False),)}}
    pools = (pool(CP), pool(WORKERS, **spec.get(event or "", {})))
    later = [starting("w-9"), machine("w-9") if event == "Ready" else starting("w-9", node_name="n")]
    states = zip((3000, 4000, 4000 + HOUR - 1), (*later, later[-1]), strict=True)
    polls = [snapshot(state, old("w-2"), old("w-3"), pools=pools, at=after(second)) for second, state in states]
    assert (times_out_at(polls, step=step) is None) is (event is not None)


def test_scale_ups_of_an_autoscaled_pool_do_not_postpone_the_timeout_of_a_stalled_rollout() -> None:
    def poll(number: int) -> Snapshot:
        burst = pool(WORKERS, name="burst", uid="uid-burst", replicas=number, generation=number + 1)
        machines = (starting("w-4"), old("w-2"), old("w-3"), *(machine(f"b-{n}", pool="burst") for n in range(number)))
        return snapshot(*machines, pools=(pool(CP), pool(WORKERS), burst), at=after(600 * number))

    assert times_out_at(map(poll, range(12))) == HOUR

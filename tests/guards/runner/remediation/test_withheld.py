"""Tests that a cluster change between deciding on a remediation and performing it defers the action, and that completed
actions are logged and emit Events.
"""

import json
import re
from collections.abc import Callable
from datetime import timedelta
from typing import Any

import pytest

from guards.core.remediation.invariants import InvariantViolated
from guards.core.rollout.advance import build_poll
from guards.core.verdict import Result, Verdict
from guards.exits import Exit
from guards.kube.access import LEASE
from guards.kube.errors import Unreachable
from guards.output.journal import Journal
from guards.parameters import Scope
from guards.runner.remediator import Remediator
from guards.runner.session import LeaseSession
from guards.simulator import faults
from guards.simulator.rehearsals.scenarios import WORKERS
from guards.simulator.simulation import Simulation
from guards.simulator.stored import StoredObject
from guards.steps import Environment, run_step
from tests.guards.runner.remediation.interposed import Counter, Interposed
from tests.guards.runner.remediation.test_crashes import bench_of
from tests.support.core.builders import down, snapshot
from tests.support.messages import says
from tests.support.remediation.bench import LEASE_NAME, RUN, UID, Bench
from tests.support.remediation.leases import OTHER, held_by_another, stored
from tests.support.simulator import extra_faults

STUCK = f"{WORKERS}-4"


def run(bench: Bench, lever: Callable[[Simulation], object]) -> Result:
    """Run the step, calling the fault injector `lever` once: after the remediation decision, when the Talos connection
    has just been opened.
    """
    pulled: list[object] = []

    class Late(Interposed):
        def connect(self, machine: Any) -> Any:
            channel = self._door.connect(machine)
            if not pulled:
                assert bench.reboots == 0
                pulled.append(lever(bench.simulation))
            return channel

    doors = bench.world()
    late = Late(doors.talos, Counter())
    ending = run_step("workers", Environment(doors.cluster, doors.clock, doors.journal, late), bench.settings())
    assert pulled
    return ending


def boots_earlier(world: Simulation) -> None:
    """Move the stuck machine's boot time back, so that it appears to have booted again."""
    machine = faults.get_machine(world, STUCK)
    assert machine.booted_at is not None
    machine.booted_at -= timedelta(seconds=20)


CHANGES: dict[str, tuple[Callable[[Simulation], object], str]] = {
    "it is Ready": (lambda w: extra_faults.recover(w, STUCK), "it has just made progress"),
    "another one is down": (
        lambda w: faults.not_ready(w, f"{WORKERS}-2"),
        f"{WORKERS}-2 is not confirmed available",
    ),
    "another boot": (boots_earlier, "it has just booted by itself"),
    "another process of this run writes": (
        lambda w: faults.edit_lease(w, LEASE_NAME),
        "the Lease has just been written by another process of this run",
    ),
    "another run takes the Lease": (
        lambda w: faults.edit_lease(w, LEASE_NAME, holderIdentity=OTHER),
        f"Lease {LEASE_NAME} was taken by {OTHER}",
    ),
    "the run is over": (lambda w: w.put_workflow(RUN, UID, phase="Failed"), "is Failed, must be Running"),
}


@pytest.mark.thorough
@pytest.mark.parametrize(("lever", "why"), CHANGES.values(), ids=CHANGES)
def test_remediation_is_deferred_with_a_reason_if_the_cluster_changes_just_before_the_action(
    lever: Callable[[Simulation], object], why: str
) -> None:
    bench = bench_of("workers", heals=True)
    run(bench, lever)
    said = [line for line in bench.text.splitlines() if f"Machine {STUCK} is stuck, remediation deferred: " in line]
    assert why in said[0]
    assert said[0].endswith("[R-withheld]")


@pytest.mark.thorough
def test_status_message_names_lease_holder_that_blocks_remediation() -> None:
    bench = bench_of("workers", heals=True)
    held_by_another(bench.simulation)
    ending = bench.run()
    assert (ending.exit, bench.reboots) == (Exit.TIMED_OUT, 0)
    assert says(ending.sentence, f"Machine {STUCK}", LEASE_NAME, "argo/other")


def asks(verdict: Verdict, seconds: float, looks: int) -> list[int]:
    """Return the cumulative number of Talos queries after each poll, with one worker down and polls `seconds` apart."""
    bench, counter = Bench(), Counter()
    world, journal, told = bench.simulation, Journal(bench.said), bench.settings()
    session, talos = LeaseSession(world, world, journal, told, Scope.WORKERS), Interposed(bench.talos, counter)
    remediator = Remediator(world, world, journal, talos, session, snapshot)  # type: ignore[arg-type]
    run_state = session.begin(snapshot(at=world.now()))
    found = []
    for _ in range(looks):
        poll = snapshot(down("w-1"), at=world.now())
        seen, after = remediator.after_poll(build_poll(run_state, poll, told), verdict)
        run_state = seen.run_state
        assert after == verdict
        found.append(counter.calls.count("ask"))
        world.advance(seconds)
    return found


def test_talos_is_queried_every_ten_seconds_regardless_of_poll_rate() -> None:
    assert asks(Verdict(None, "waiting"), 5, looks=9) == [1, 1, 2, 2, 3, 3, 4, 4, 5]


@pytest.mark.parametrize("exit", [Exit.DONE, Exit.REFUSED, Exit.TIMED_OUT])
def test_talos_api_is_not_queried_once_the_run_has_decided_to_end(exit: Exit) -> None:
    assert asks(Verdict(exit, "it is over"), 5, looks=1) == [0]


@pytest.mark.thorough
def test_reboot_is_not_sent_if_it_cannot_first_be_recorded_in_the_lease() -> None:
    """Check that no reboot is sent if recording it in the Lease fails once, and that the next poll tries again."""
    bench = bench_of("workers", heals=True)
    failed: list[int] = []

    class Flaky(Interposed):
        def update(self, kind: Any, namespace: str, body: Any) -> Any:
            if kind is LEASE and "capi-rollout/intent" in body["metadata"].get("annotations", {}) and not failed:
                failed.append(bench.reboots)
                raise Unreachable("connection reset")
            return self._door.update(kind, namespace, body)

    doors = bench.world()
    door = Flaky(doors.cluster, Counter())
    ending = run_step("workers", Environment(door, doors.clock, doors.journal, doors.talos), bench.settings())
    assert (ending.exit, bench.reboots, failed) == (Exit.DONE, 1, [0]), bench.text
    assert says(bench.text, "not be recorded", "[R-withheld]")


@pytest.mark.thorough
def test_planned_reboot_is_cancelled_and_the_run_aborts_if_the_final_safety_check_fails(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def violated(*_: object) -> None:
        raise InvariantViolated("reboot would violate etcd-quorum")

    monkeypatch.setattr("guards.runner.remediator.assert_action_is_safe", violated)
    bench = bench_of("workers", heals=True)
    with pytest.raises(InvariantViolated):
        bench.run()
    assert bench.reboots == 0
    assert not {"capi-rollout/intent", "capi-rollout/budget"} & set(stored(bench.simulation))


@pytest.mark.thorough
def test_remediation_is_recorded_in_the_lease_with_machine_pool_boot_time_and_reason() -> None:
    bench = bench_of("workers", heals=True)
    booted: list[float] = []
    run(bench, lambda w: booted.append(faults.get_machine(w, STUCK).booted_at.timestamp()))  # type: ignore[union-attr]
    (act,) = json.loads(stored(bench.simulation)["capi-rollout/budget"])
    machine, pool = faults.get_machine(bench.simulation, STUCK), bench.simulation.find("MachineDeployment", WORKERS)
    assert pool is not None
    assert (act["uid"], act["run"], act["pool"]) == (machine.uid, UID, pool.uid)
    assert (act["generation"], act["boot_time"]) == (pool.generation, int(booted[0]))
    assert f"UID {machine.uid}" in act["why"]


@pytest.mark.thorough
def test_remediation_is_logged_and_emits_events_on_machine_and_cluster() -> None:
    bench = bench_of("workers", heals=True)
    assert bench.run().exit is Exit.DONE
    (line,) = [
        line for line in bench.text.splitlines() if f"reboot of {STUCK}" in line and "no progress for 3m" in line
    ]
    assert "(sent): " in line
    assert line.endswith("[act]")
    changes = re.findall(rf"  reboot of {STUCK} at [-0-9]+ [:0-9]+ UTC \((.*)\) \[act\]", bench.text)
    assert changes == ["proven"], "once, when it changed"
    events = [record.body for record in bench.simulation.records_of_kind("Event") if isinstance(record, StoredObject)]
    assert {event["regarding"]["kind"] for event in events} == {"Machine", "Cluster"}
    for event in events:
        assert event["note"].startswith(f"reboot of {STUCK}")
        assert "(sent): " in event["note"]

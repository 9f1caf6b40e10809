"""Timing around a remediation action: slow connections, frozen processes, and how long the run waits afterwards."""

from datetime import datetime, timedelta
from typing import Any

import pytest

from guards.exits import Exit
from guards.kube.access import LEASE
from guards.simulator import faults
from guards.simulator.records import RebootFault
from guards.simulator.rehearsals.scenarios import WORKERS
from guards.steps import Environment, run_step
from tests.guards.runner.remediation.interposed import Counter, Interposed
from tests.guards.runner.remediation.test_crashes import bench_of
from tests.guards.runner.remediation.test_withheld import run
from tests.support.remediation.bench import node_registered_condition

pytestmark = pytest.mark.thorough

STUCK = f"{WORKERS}-4"


def test_stuck_machine_is_rebooted_at_the_first_attempt_even_if_connecting_to_talos_takes_15_seconds() -> None:
    bench = bench_of("workers", heals=True)
    assert run(bench, lambda world: world.advance(15)).exit is Exit.DONE
    assert "remediation deferred" not in bench.text
    assert bench.reboots == 1


def test_rebooting_a_stuck_machine_counts_as_progress_and_resets_the_step_timeout() -> None:
    bench = bench_of("workers", heals=False)
    bench.parameters["workersTimeout"] = "4m"
    world = bench.simulation
    world.schedule_when(
        node_registered_condition(world, STUCK), lambda: faults.set_reboot_fault(world, STUCK, RebootFault.IGNORED)
    )
    acted: list[datetime] = []
    kept: list[str] = []

    class Doors(Interposed):
        def reboot(self, mode: Any) -> None:
            acted.append(world.now())
            self._door.reboot(mode)

        def update(self, kind: Any, namespace: str, body: Any) -> Any:
            if acted and kind is LEASE:
                kept.append(body["metadata"]["annotations"]["capi-rollout/progress"])
            return self._door.update(kind, namespace, body)

    doors = bench.world()
    cluster, talos = Doors(doors.cluster, Counter()), Doors(doors.talos, Counter())
    ending = run_step("workers", Environment(cluster, doors.clock, doors.journal, talos), bench.settings())
    assert ending.exit is Exit.TIMED_OUT
    assert world.now() - acted[0] >= timedelta(minutes=4)
    assert f"our reboot of {STUCK}" in kept[0], "with the outcome of the act: the pod may be gone a moment later"


def test_stuck_machine_is_not_deleted_sooner_because_the_step_process_was_frozen() -> None:
    """Check that ten minutes in which the process is frozen, between its decision and the final Talos queries, do not
    count as time unreachable.
    """
    bench = bench_of("workers", heals=False)
    world = bench.simulation
    world.schedule_when(node_registered_condition(world, STUCK), lambda: faults.cut_power(world, STUCK))
    thawed: list[datetime] = []

    class Frozen(Interposed):
        def credential(self) -> Any:
            if "stuck" in bench.text and not thawed:
                world.advance(600)
                thawed.append(world.now())
            return self._door.credential()

    doors = bench.world()
    talos = Frozen(doors.talos, Counter())
    deleted: list[datetime] = []
    world.schedule_when(lambda: bool(world.api_deleted_uids), lambda: deleted.append(world.now()))
    run_step("workers", Environment(doors.cluster, doors.clock, doors.journal, talos), bench.settings())
    assert deleted[0] - thawed[0] >= timedelta(minutes=3)

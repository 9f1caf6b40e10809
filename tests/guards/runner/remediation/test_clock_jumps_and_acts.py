"""A jump of the API server's clock neither shortens a booting machine's time nor expires a live Lease."""

from dataclasses import replace
from datetime import datetime, timedelta

import pytest

from guards.core.evidence import TalosAnswers
from guards.core.remediation.invariants import is_evidence_too_old
from guards.exits import Exit
from guards.kube.access import Kind
from guards.kube.lease.lock import LeaseLock
from guards.output.journal import Journal
from guards.parameters import Parameters
from guards.simulator.rehearsals.scenarios import WORKERS
from guards.simulator.simulation import RUN_NAMESPACE, Simulation
from guards.steps import Environment
from tests.support.core.builders import after, snapshot
from tests.support.remediation.bench import MINUTE, Bench, hang_at_birth, node_registered_condition

JUMPS = [timedelta(seconds=s) for s in (31, -31)] + [timedelta(minutes=m) for m in (40, -40)] + [timedelta(days=1)]
NAME = f"{WORKERS}-4"


class Clock:
    """A monotonic simulated clock with an API server whose time is offset by `jump`."""

    def __init__(self, world: Simulation) -> None:
        self.world, self.jump = world, timedelta(0)

    def now(self) -> datetime:
        return self.world.now()

    def server_ahead(self) -> timedelta:
        return self.jump

    def wait(self, seconds: float) -> frozenset[Kind]:
        return self.world.wait(seconds)


def jumping(jump: timedelta, minutes_after_its_node: float, **parameters: str) -> Bench:
    bench = Bench(parameters=parameters).roll()
    world, clock = bench.simulation, Clock(bench.simulation)
    world.schedule_when(
        node_registered_condition(world, NAME),
        lambda: world.engine.after(minutes_after_its_node * MINUTE, lambda: setattr(clock, "jump", jump)),
    )
    bench.world = lambda: Environment(world, clock, Journal(bench.said), bench.talos)  # type: ignore[method-assign]
    return bench


@pytest.mark.thorough
@pytest.mark.parametrize("jump", JUMPS[2:], ids=str)
def test_clock_jump_does_not_make_slow_boot_look_stuck(jump: timedelta) -> None:
    """Check that an API server clock jump causes no remediation of a machine that becomes Ready on its own twelve
    minutes after its Node appears.
    """
    bench = jumping(jump, 1.5)
    bench.simulation.plan(NAME, ready=12 * MINUTE)
    assert bench.run().exit is Exit.DONE, bench.text
    assert (bench.reboots, bench.deletes) == (0, 0)


@pytest.mark.thorough
@pytest.mark.parametrize("jump", JUMPS[1:2] + JUMPS[-1:], ids=str)
def test_clock_jump_does_not_cause_earlier_reboot(jump: timedelta) -> None:
    bench = jumping(jump, 20)
    hang_at_birth(bench, NAME, heals=True)
    assert bench.run().exit is Exit.DONE, bench.text
    (instants,) = [found for found in bench.simulation.reboot_times_by_uid.values() if found]
    assert (instants[0] - bench.simulation.engine.start).total_seconds() >= 38 * MINUTE


@pytest.mark.thorough
@pytest.mark.parametrize("jump", [timedelta(seconds=31), timedelta(hours=-1)], ids=str)
def test_clock_jump_restarts_the_wait_before_a_stuck_machine_is_rebooted(jump: timedelta) -> None:
    """Check that a clock jump ten seconds before the machine would count as stuck (minute 38) restarts its timer.

    A clock that was set back must first catch up.
    """
    bench = jumping(jump, 30 - 10 / 60, workersTimeout="2h")
    hang_at_birth(bench, NAME, heals=True)
    assert bench.run().exit is Exit.DONE, bench.text
    (instants,) = [found for found in bench.simulation.reboot_times_by_uid.values() if found]
    assert (instants[0] - bench.simulation.engine.start).total_seconds() >= (38 + 30) * MINUTE - 10


@pytest.mark.parametrize("seconds", [9.9, 10, 10.1, 60])
@pytest.mark.parametrize("older", ["look", "round"])
def test_remediation_is_blocked_if_its_evidence_is_more_than_ten_seconds_old(seconds: float, older: str) -> None:
    ages = (seconds, 1) if older == "look" else (1, seconds)
    poll, answers = snapshot(at=after(-ages[0])), TalosAnswers(after(-ages[1]), {}, {})
    assert is_evidence_too_old(poll, answers, after(0), timedelta(0)) is (seconds > 10)


@pytest.mark.parametrize("jump", [jump for jump in JUMPS if jump > timedelta(0)], ids=str)
def test_forward_jump_of_the_api_server_clock_makes_polled_data_too_old_for_remediation(
    jump: timedelta,
) -> None:
    """Check that a forward jump of the API server's clock expires the observed data, because the pod's own clock may
    have stopped while its host was frozen.
    """
    assert is_evidence_too_old(snapshot(at=after(-1)), TalosAnswers(after(-1), {}, {}), after(0), jump)


# the Lease


def fence(world: Simulation, clock: Clock, name: str) -> LeaseLock:
    own = {"workflowName": name, "workflowNamespace": RUN_NAMESPACE, "workflowUid": f"uid-{name}"}
    return LeaseLock(world, clock, Parameters.model_validate({"clusterName": "homelab", **own}))


@pytest.mark.parametrize("jump", JUMPS, ids=str)
def test_api_server_clock_jump_does_not_let_a_new_run_take_over_the_lease_early(jump: timedelta) -> None:
    world = Simulation(remediator=True, seed=1)
    clock = Clock(world)
    world.put_workflow("old", "uid-old")
    assert fence(world, clock, "old").acquire(first_pod=True) is None
    world.put_workflow("old", "uid-old", phase="Failed")
    world.put_workflow("new", "uid-new")
    new = fence(world, clock, "new")
    assert new.acquire(first_pod=True) is not None
    clock.jump = jump
    for _ in range(59):
        world.advance(1)
        assert new.acquire(first_pod=True) is not None
        assert not new.is_held
    world.advance(2)
    assert new.acquire(first_pod=True) is None
    assert new.is_held


def test_constant_clock_skew_does_not_make_fresh_data_look_too_old_for_remediation() -> None:
    ahead = timedelta(hours=1)
    assert not is_evidence_too_old(
        replace(snapshot(), server_clock_offset=ahead), TalosAnswers(after(0), {}, {}), after(1), ahead
    )

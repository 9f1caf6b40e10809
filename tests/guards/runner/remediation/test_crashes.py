"""A crash and restart at any point around a remediation action never repeats it or affects a second machine.

Actions are counted by the simulator, not from the step's output.
"""

import sys
from itertools import pairwise
from pathlib import Path

import pytest

import guards
from guards.core.verdict import Result
from guards.exits import Exit
from guards.simulator import LAB, Simulation
from guards.simulator.rehearsals.scenarios import CONTROL_PLANE, WORKERS
from guards.steps import Environment, run_step
from tests.guards.runner.remediation.interposed import Counter, Crash, Interposed, crash_at_line
from tests.support.messages import says
from tests.support.remediation.bench import Bench, hang_at_birth

NEW = {"workers": f"{WORKERS}-4", "control-plane": f"{CONTROL_PLANE}-4"}
ACTING = frozenset(
    Path(guards.__file__).parent / name
    for name in (
        "runner/remediator.py",
        "runner/session.py",
        "kube/lease/bodies.py",
        "kube/lease/lock.py",
    )
)
ENDS = (Exit.DONE, Exit.REFUSED, Exit.TIMED_OUT)


def bench_of(step: str, *, heals: bool) -> Bench:
    """Return a fast bench, in which machines boot in seconds and count as stuck after three minutes."""
    world = Simulation(remediator=True, seed=7, timings=LAB)
    patience = {"stuckAfter": "3m", "workersTimeout": "20m", "controlPlaneTimeout": "20m"}
    bench = Bench(step, world, patience).roll()
    hang_at_birth(bench, NEW[step], heals=heals)
    return bench


def attempt(bench: Bench, counter: Counter) -> Result:
    world = bench.world()
    door = Interposed(world.cluster, counter)
    talos = Interposed(world.talos, counter)
    return run_step(bench.step, Environment(door, door, world.journal, talos), bench.settings())


def started_again(bench: Bench) -> Result:
    bench.again()
    return bench.run()


def around_the_acts(step: str, *, heals: bool) -> list[int]:
    """Return the call numbers from the last evaluation before each remediation action to the first wait after it."""
    bench, counter = bench_of(step, heals=heals), Counter()
    assert attempt(bench, counter).exit is Exit.DONE, bench.text
    calls = counter.calls
    checks = [n for n, name in enumerate(calls) if name == "credential"]  # at start, each poll, each action
    begins = [n for before, n in pairwise(checks[1:]) if not {"wait", "get"} & set(calls[before:n])]
    assert len(begins) == bench.reboots + bench.deletes
    return [n + 1 for begin in begins for n in range(begin - 1, calls.index("wait", begin) + 1)]


def assert_safe(bench: Bench, ending: Result) -> None:
    world = bench.simulation
    assert all(len(instants) <= 1 for instants in world.reboot_times_by_uid.values()), "once-only: rebooted twice"
    assert len(set(world.api_deleted_uids)) == len(world.api_deleted_uids), "once-only: deleted twice"
    assert bench.reboots + bench.deletes <= 2, "action-limit: more actions than maxRemediations"
    assert not world.etcd_quorum_lost, "etcd-quorum"
    assert ending.exit in ENDS
    if ending.exit is not Exit.DONE:
        assert "not repeated" in ending.sentence or "maxRemediations" in ending.sentence, ending.sentence


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("step", "heals", "after"),
    [
        pytest.param("workers", True, False, id="workers-True-before"),
        pytest.param("workers", True, True, id="workers-True-after", marks=pytest.mark.deep),
        pytest.param("workers", False, False, id="workers-False-before", marks=pytest.mark.deep),
        pytest.param("workers", False, True, id="workers-False-after", marks=pytest.mark.deep),
        pytest.param("control-plane", False, False, id="control-plane-False-before", marks=pytest.mark.deep),
        pytest.param("control-plane", False, True, id="control-plane-False-after"),
    ],
)
def test_crash_at_any_call_around_remediation_never_repeats_action(step: str, heals: bool, after: bool) -> None:
    for number in around_the_acts(step, heals=heals):
        bench = bench_of(step, heals=heals)
        with pytest.raises(Crash):
            attempt(bench, Counter(number, after=after))
        assert_safe(bench, started_again(bench))


@pytest.mark.thorough
@pytest.mark.skipif("mutmut" in sys.modules, reason="it finds the act by its name, which mutmut changes")
@pytest.mark.parametrize("stride", [10, pytest.param(1, marks=pytest.mark.deep)])
def test_crash_at_any_line_of_remediation_never_repeats_action(stride: int) -> None:
    with crash_at_line(0, "attempt", ACTING) as seen:
        assert bench_of("workers", heals=True).run().exit is Exit.DONE
    assert seen[0] > 50
    for number in range(1, seen[0] + 1, stride):
        bench = bench_of("workers", heals=True)
        with pytest.raises(Crash), crash_at_line(number, "attempt", ACTING):
            bench.run()
        assert_safe(bench, started_again(bench))


@pytest.mark.thorough
def test_two_concurrent_pods_of_one_run_reboot_only_once() -> None:
    """Check that a machine is rebooted only once when a pod that Argo has given up on keeps running beside the retry
    pod and their calls interleave.
    """
    bench = bench_of("workers", heals=True)
    with pytest.raises(Crash):
        attempt(bench, Counter(next(iter(around_the_acts("workers", heals=True)))))
    bench.again()
    other = bench.world()
    ended: list[Result] = []

    class Successor(Interposed):
        """A Talos client proxy that runs the whole retry pod's step just before the first reboot call."""

        def __getattr__(self, name: str) -> object:
            if name == "reboot" and not ended:
                ended.append(run_step("workers", other, bench.settings()))
            return super().__getattr__(name)

    world = bench.world()
    talos = Successor(world.talos, Counter())
    run_step("workers", Environment(world.cluster, world.clock, world.journal, talos), bench.settings())
    assert ended
    assert bench.reboots == 1, bench.text


@pytest.mark.thorough
def test_process_frozen_for_a_minute_does_not_reboot_based_on_its_outdated_poll() -> None:
    """Check that a reboot is withheld when a minute passes between the last poll and the call, because the observed
    data has expired.
    """
    bench = bench_of("workers", heals=True)
    frozen: list[str] = []

    class Slow(Interposed):
        def update(self, *arguments: object) -> object:
            stored = self._door.update(*arguments)
            if "capi-rollout/intent" in stored["metadata"]["annotations"] and not frozen:
                frozen.append("for a minute")
                assert bench.reboots == 0
                bench.simulation.advance(60)
            return stored

    world = bench.world()
    door = Slow(world.cluster, Counter())
    ending = run_step("workers", Environment(door, world.clock, world.journal, world.talos), bench.settings())
    assert ending.exit is Exit.DONE, bench.text
    assert bench.reboots == 1
    assert says(bench.text, "expired", "[R-withheld]")

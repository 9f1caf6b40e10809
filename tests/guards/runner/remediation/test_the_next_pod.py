"""A pod that restarts at a bad moment continues as its predecessor would have."""

from typing import Any

import pytest

from guards.core.checkpoint import extract_persisted_state, restore_run_state, with_values
from guards.core.model import Machine
from guards.core.rollout.advance import build_poll
from guards.core.rollout.decide import decide
from guards.core.run_state import RunState
from guards.exits import Exit
from guards.kube.access import LEASE, WORKFLOW, Kind
from guards.kube.errors import Unreachable
from guards.simulator.rehearsals.scenarios import WORKERS
from tests.support.core import builders
from tests.support.core.builders import NOON, after, down, machine, parameters, snapshot, stale
from tests.support.driver import Killed
from tests.support.remediation.bench import MINUTE, Bench, hang_at_birth, kill


@pytest.mark.thorough
@pytest.mark.parametrize("failing", [2, 3])
def test_one_failed_read_at_restart_does_not_lose_run_state(failing: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Check that the run state survives one failed read when the pod restarts.

    Only the first pod saw that the management cluster was restored.
    """
    bench = Bench(parameters={"stuckAfter": "10m", "workersTimeout": "12m"}).roll()
    world, get, reads = bench.simulation, bench.simulation.get, []
    hang_at_birth(bench, f"{WORKERS}-4", heals=True)
    world.simulated_restore_evidence = "resourceVersion 9 came after 99"
    world.at(MINUTE, kill)
    with pytest.raises(Killed):
        bench.run()

    def flaky(kind: Kind, namespace: str, name: str) -> Any:
        if kind in (LEASE, WORKFLOW):
            reads.append(kind)
            if len(reads) == failing:
                raise Unreachable("503")
        return get(kind, namespace, name)

    monkeypatch.setattr(world, "get", flaky)
    world.simulated_restore_evidence = ""
    bench.again()
    ending = bench.run()
    assert bench.reboots == 0
    assert "[R-restored]" in ending.sentence


def exits(before: Machine, now: Machine, *seconds: int, forgetful: bool = False) -> list[Exit | None]:
    """Return a restarted pod's exit code at each poll, after a workload API outage that began while no pod was running.

    Machine w-2 is really down.
    """
    first = build_poll(RunState(started_at=NOON), snapshot(before, machine("w-2"), machine("w-3")), parameters())
    run_state, found = restore_run_state(extract_persisted_state(first.run_state), NOON, after(seconds[0])), []
    if forgetful:
        run_state = with_values(run_state, has_lost_state=True, last_reachable_at=None)
    for second in seconds:
        poll = build_poll(run_state, snapshot(now, down("w-2"), machine("w-3"), at=after(second)), parameters())
        run_state = poll.run_state
        found.append(decide(poll, builders.WORKERS).exit)
    return found


def test_restarted_pod_trusts_a_machines_last_known_ready_status_for_one_minute() -> None:
    assert exits(machine("w-1"), stale("w-1"), 400, 460, 461) == [None, None, Exit.REFUSED]


def test_restarted_pod_counts_a_machine_with_stale_status_as_down_unless_it_was_last_seen_ready() -> None:
    assert exits(down("w-1"), stale("w-1"), 400) == [Exit.REFUSED]
    assert exits(machine("w-1"), stale("w-4", created_at=after(1)), 400) == [Exit.REFUSED]
    assert exits(machine("w-1"), stale("w-1"), 400, forgetful=True) == [Exit.REFUSED]

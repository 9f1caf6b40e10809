"""A reboot that Talos explicitly refuses is tried up to three times, ten minutes apart.

Any other attempt counts as done.
"""

from dataclasses import replace
from itertools import pairwise

import pytest

from guards.core.lease_state import (
    Action,
    ActionState,
    LeaseState,
    RemediationRecord,
    find_budgeted_remediations,
    prune_remediations,
)
from guards.kube.lease.annotations import encode_lease_state, parse_lease_state
from guards.simulator import faults
from guards.simulator.records import RebootFault
from guards.simulator.rehearsals.scenarios import WORKERS
from tests.support.core.builders import NOON, after, down, machine, snapshot
from tests.support.driver import Killed
from tests.support.remediation.bench import MINUTE, Bench, hang_at_birth, kill, next_run, node_registered_condition

NAME = f"{WORKERS}-4"
QUICK = {"stuckAfter": "5m", "workersTimeout": "60m"}


def refusing(until: int = 99, **parameters: str) -> tuple[Bench, list[float]]:
    """Return a test harness in which Talos refuses the first `until` reboots, and a list that collects the minute of
    each reboot request.
    """
    bench = Bench(parameters={**QUICK, **parameters}).roll()
    world, requests = bench.simulation, list[float]()
    hang_at_birth(bench, NAME, heals=True)
    world.schedule_when(
        node_registered_condition(world, NAME), lambda: faults.set_reboot_fault(world, NAME, RebootFault.REFUSED)
    )
    inner = bench.talos.reboot

    def reboot(address: str, record: object) -> None:
        requests.append(world.engine.elapsed_seconds / MINUTE)
        if len(requests) > until:
            faults.set_reboot_fault(world, NAME, None)
        inner(address, record)  # type: ignore[arg-type]

    bench.talos.reboot = reboot  # type: ignore[method-assign]
    return bench, requests


def apart(requests: list[float]) -> list[float]:
    return [later - earlier for earlier, later in pairwise(requests)]


@pytest.mark.thorough
def test_refused_reboot_is_tried_three_times_ten_minutes_apart() -> None:
    bench, requests = refusing()
    bench.run()
    assert len(requests) == 3, bench.text
    assert min(apart(requests)) >= 10
    assert (bench.reboots, bench.deletes) == (0, 0)
    again = next_run(bench, "another-run")
    again.talos.reboot = bench.talos.reboot  # type: ignore[method-assign]
    again.run(acknowledge="true")
    assert len(requests) == 3, again.text


@pytest.mark.thorough
@pytest.mark.parametrize("refused", [1, 2])
def test_reboot_that_talos_refused_does_not_count_against_max_remediations(refused: int) -> None:
    bench, requests = refusing(refused, maxRemediations="1")
    bench.run()
    assert (len(requests), bench.reboots, bench.deletes) == (refused + 1, 1, 0), bench.text
    assert min(apart(requests)) >= 10


@pytest.mark.thorough
def test_retry_limit_and_delay_for_reboots_that_talos_refused_survive_pod_restarts() -> None:
    """Check that a refused reboot is still tried three times, ten minutes apart, if the pod is killed after each of the
    first two refusals.
    """
    bench, requests = refusing()
    world, inner = bench.simulation, bench.talos.reboot

    def reboot(address: str, record: object) -> None:
        if len(requests) < 2:
            world.engine.after(MINUTE, kill)
        inner(address, record)  # type: ignore[arg-type]

    bench.talos.reboot = reboot  # type: ignore[method-assign]
    for _ in range(2):
        with pytest.raises(Killed):
            bench.run()
        bench.again()
    bench.run()
    assert len(requests) == 3, bench.text
    assert min(apart(requests)) >= 10


@pytest.mark.thorough
@pytest.mark.parametrize("fault", [RebootFault.LOST_BEFORE, RebootFault.IGNORED])
def test_lost_or_ignored_reboot_request_still_counts_towards_max_remediations(
    fault: RebootFault,
) -> None:
    bench, requests = refusing(maxRemediations="1")
    world = bench.simulation
    inner = bench.talos.reboot

    def reboot(address: str, record: object) -> None:
        faults.set_reboot_fault(world, NAME, fault)
        inner(address, record)  # type: ignore[arg-type]

    bench.talos.reboot = reboot  # type: ignore[method-assign]
    bench.run()
    assert (bench.reboots, bench.deletes) == (0, 0), bench.text
    again = next_run(bench, "another-run")
    again.talos.reboot = reboot  # type: ignore[method-assign]
    again.run(acknowledge="true")
    assert (len(requests), bench.reboots, bench.deletes) == (1, 0, 0), again.text


def act(state: ActionState, second: float = 0, uid: str = "uid-w-1") -> RemediationRecord:
    return RemediationRecord(Action.REBOOT, "w-1", uid, after(second), "run", "uid-workers", 1, state)


LOOK = snapshot(down("w-1"), machine("w-2"), machine("w-3"))


@pytest.mark.parametrize("state", ActionState)
def test_reboot_attempt_counts_against_the_remediation_budget_unless_talos_refused_it(state: ActionState) -> None:
    assert bool(find_budgeted_remediations(LeaseState(remediations=(act(state),)), LOOK)) is (
        state is not ActionState.REFUSED
    )


def test_every_reboot_that_talos_refused_for_the_same_machine_is_kept_in_the_lease() -> None:
    lease_state = LeaseState(
        remediations=(act(ActionState.REFUSED), act(ActionState.REFUSED, 600), act(ActionState.REFUSED, 1200))
    )
    kept = {key: value for key, value in encode_lease_state(lease_state).items() if value is not None}
    again = parse_lease_state({"kind": "Lease", "metadata": {"name": "l", "namespace": "default", "annotations": kept}})
    assert again.remediations == lease_state.remediations
    assert prune_remediations(again, replace(LOOK, taken_at=NOON), ()).remediations == lease_state.remediations

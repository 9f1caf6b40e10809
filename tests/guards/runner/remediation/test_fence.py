"""The Lease lock in whole runs: a single holder, state that outlives the pod, and no remediation after losing it."""

import json
from typing import Any

import pytest

from guards.exits import Exit
from guards.kube.access import LEASE, WORKFLOW
from guards.simulator import faults
from guards.simulator.rehearsals.scenarios import WORKERS
from guards.simulator.simulation import RUN_NAMESPACE, Simulation
from guards.steps import run_step
from tests.support.driver import Killed
from tests.support.remediation.bench import LEASE_NAME, MINUTE, RUN, UID, Bench, hang_at_birth, kill
from tests.support.remediation.leases import put_lease
from tests.support.simulator import extra_faults

WORKER = f"{WORKERS}-4"


def lease(world: Simulation) -> Any:
    return world.get(LEASE, "default", LEASE_NAME)


def annotation(world: Simulation, name: str) -> Any:
    return json.loads(lease(world)["metadata"]["annotations"][f"capi-rollout/{name}"])


def killed_at(bench: Bench, minutes: float) -> None:
    """Run the step until the pod is killed; Argo then starts another one."""
    bench.simulation.at(minutes * MINUTE, kill)
    with pytest.raises(Killed):
        bench.run()
    bench.again()


@pytest.mark.thorough
def test_workflow_holds_lease_until_report_step_releases_it() -> None:
    bench = Bench().roll()
    assert bench.run().exit is Exit.DONE
    spec = lease(bench.simulation)["spec"]
    assert spec["holderIdentity"] == f"{RUN_NAMESPACE}/{RUN}/{UID}"
    assert spec["leaseDurationSeconds"] == 60
    assert annotation(bench.simulation, "outcome")["exit"] == 0
    bench.simulation.put_workflow(RUN, UID, nodes={})
    run_step("report", bench.world(), bench.settings())
    assert lease(bench.simulation)["spec"]["holderIdentity"] == ""


@pytest.mark.thorough
def test_lease_is_renewed_during_long_poll_interval() -> None:
    bench = Bench(parameters={"pollInterval": "10m", "maxRemediations": "0"}).roll()
    bench.simulation.plan(WORKER, boot=float("inf"))
    ages: list[float] = []

    def measure() -> None:
        renewed = lease(bench.simulation)["spec"]["renewTime"]
        now = bench.simulation.now()
        ages.append(now.timestamp() - now.fromisoformat(renewed).timestamp())

    for minute in range(15, 55):
        bench.simulation.at(minute * MINUTE, measure)
    bench.run()
    assert len(ages) == 40
    assert max(ages) <= 16


@pytest.mark.thorough
def test_progress_timeout_keeps_counting_across_pod_restart() -> None:
    bench = Bench(parameters={"maxRemediations": "0"}).roll()
    hang_at_birth(bench, WORKER, heals=True)
    killed_at(bench, 40)
    ending = bench.run()
    assert ending.exit is Exit.TIMED_OUT
    elapsed = bench.simulation.engine.elapsed_seconds / MINUTE
    assert 68 <= elapsed <= 70, "60 minutes after the last milestone, at 8 minutes; not after the last start"


@pytest.mark.thorough
def test_pod_restart_does_not_reset_the_time_for_which_a_machine_has_been_stuck() -> None:
    bench = Bench().roll()
    hang_at_birth(bench, WORKER, heals=True)
    killed_at(bench, 30)
    assert bench.run().exit is Exit.DONE
    (instants,) = [found for found in bench.simulation.reboot_times_by_uid.values() if found]
    assert 38 <= (instants[0] - bench.simulation.engine.start).total_seconds() / MINUTE <= 40


@pytest.mark.thorough
def test_argo_retry_does_not_reset_remediation_budget() -> None:
    bench = Bench(parameters={"maxRemediations": "1"}).roll()
    hang_at_birth(bench, WORKER, heals=False)
    assert bench.run().exit is Exit.REFUSED
    bench.simulation.advance(5 * 3600)
    bench.again()
    ending = bench.run()
    assert ending.exit in (Exit.REFUSED, Exit.TIMED_OUT)
    assert (bench.reboots, bench.deletes) == (1, 0), bench.text


@pytest.mark.thorough
def test_run_reboots_no_machine_after_its_lease_was_deleted_even_if_its_pod_restarts() -> None:
    bench = Bench().roll()
    hang_at_birth(bench, WORKER, heals=True)
    bench.simulation.at(20 * MINUTE, lambda: extra_faults.drop_lease(bench.simulation, LEASE_NAME))
    killed_at(bench, 42)
    ending = bench.run()
    assert (ending.exit, bench.reboots) == (Exit.TIMED_OUT, 0), bench.text
    assert "Lease capi-rollout-homelab was deleted" in bench.text


@pytest.mark.thorough
def test_lease_taken_by_another_run_stops_remediation() -> None:
    bench = Bench().roll()
    world = bench.simulation
    hang_at_birth(bench, WORKER, heals=True)
    world.at(20 * MINUTE, lambda: faults.edit_lease(world, LEASE_NAME, holderIdentity="argo/other/uid-2"))
    ending = bench.run()
    assert (ending.exit, bench.reboots) == (Exit.TIMED_OUT, 0), bench.text
    assert "taken by argo/other/uid-2" in bench.text
    assert lease(world)["spec"]["holderIdentity"] == "argo/other/uid-2"


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("holder", "sentence"),
    [
        (f"{RUN_NAMESPACE}/other/uid-2", "which is running"),
        ("elsewhere/other/uid-2", "of another installation, whose state cannot be read"),
        ("somebody", "which is not a Workflow: it is never taken over"),
    ],
    ids=["running", "elsewhere", "stranger"],
)
def test_run_never_takes_over_the_lease_from_a_holder_that_may_still_be_running(holder: str, sentence: str) -> None:
    bench = Bench().roll()
    bench.simulation.put_workflow("other", "uid-2")
    put_lease(bench.simulation, {}, holder)
    preflight = run_step("preflight", bench.world(), bench.settings())
    assert preflight.exit is Exit.REFUSED
    assert sentence in preflight.sentence
    hang_at_birth(bench, WORKER, heals=True)
    ending = bench.run()
    assert (ending.exit, bench.reboots) == (Exit.TIMED_OUT, 0)
    assert sentence in bench.text
    assert lease(bench.simulation)["spec"]["holderIdentity"] == holder


@pytest.mark.thorough
@pytest.mark.parametrize("how", ["finished", "gone", "another-uid"])
def test_lease_of_dead_holder_is_taken_over_after_full_lease_duration(how: str) -> None:
    bench = Bench().roll()
    world = bench.simulation
    if how == "finished":
        world.put_workflow("other", "uid-2", phase="Failed")
    if how == "another-uid":
        world.put_workflow("other", "uid-3")
    put_lease(world, {}, f"{RUN_NAMESPACE}/other/uid-2")
    taken: list[float] = []
    world.schedule_when(
        lambda: lease(world)["spec"]["holderIdentity"].endswith(UID), lambda: taken.append(world.engine.elapsed_seconds)
    )
    assert bench.run().exit is Exit.DONE
    assert 60 <= taken[0] <= 120
    assert lease(world)["spec"]["leaseTransitions"] == 1


@pytest.mark.thorough
def test_lease_still_being_renewed_is_not_taken_over_after_its_workflow_ended() -> None:
    """Check that a Lease that is still being renewed is not taken over, because a pod may outlive its Workflow."""
    bench = Bench().roll()
    world = bench.simulation
    world.put_workflow("other", "uid-2", phase="Failed")
    put_lease(world, {}, f"{RUN_NAMESPACE}/other/uid-2")
    for second in range(10, 7200, 10):
        world.at(second, lambda: faults.edit_lease(world, LEASE_NAME))
    hang_at_birth(bench, WORKER, heals=True)
    bench.run()
    assert bench.reboots == 0
    assert lease(world)["spec"]["holderIdentity"] == f"{RUN_NAMESPACE}/other/uid-2"


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("phase", "nodes", "sentence"),
    [
        ("Succeeded", None, "is Succeeded, must be Running"),
        ("Running", {}, "not among its nodes, must be Running"),
    ],
    ids=["finished-workflow", "finished-step"],
)
def test_pod_that_outlives_its_workflow_or_step_does_not_remediate(
    phase: str, nodes: dict[str, Any] | None, sentence: str
) -> None:
    """Check that a pod that keeps running after Argo has given up on it does not remediate."""
    bench = Bench().roll()
    world = bench.simulation
    hang_at_birth(bench, WORKER, heals=True)
    known = world.get(WORKFLOW, RUN_NAMESPACE, RUN)["status"]["nodes"] if nodes is None else nodes
    world.at(20 * MINUTE, lambda: world.put_workflow(RUN, UID, phase=phase, nodes=known))
    ending = bench.run()
    assert (ending.exit, bench.reboots) == (Exit.TIMED_OUT, 0), bench.text
    assert sentence in bench.text

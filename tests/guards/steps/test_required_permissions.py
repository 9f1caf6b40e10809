"""Tests of the RBAC permissions that a step checks at startup, and of its result in edge cases such as retried pods."""

import io
from datetime import timedelta

import pytest

from guards import steps
from guards.core.lease_state import LastRun, LeaseState
from guards.core.verdict import Decision, Result
from guards.exits import Exit
from guards.kube.access import LEASE, Kind
from guards.kube.errors import Malformed
from guards.kube.ports import Object
from guards.output.journal import Journal
from guards.parameters import Scope
from guards.simulator import faults
from guards.simulator.rehearsals.scenarios import CONTROL_PLANE, WORKERS
from guards.simulator.simulation import Simulation
from tests.guards.steps.test_steps import Run
from tests.support.core.builders import NOON
from tests.support.messages import says
from tests.support.remediation.bench import RUN, UID, Bench, nodes
from tests.support.simulator import lags


@pytest.mark.parametrize(
    ("right", "remediate", "code"),
    [
        ("get leases", "reboot", Exit.FORBIDDEN),
        ("create leases", "reboot", Exit.FORBIDDEN),
        ("update leases", "reboot", Exit.FORBIDDEN),
        ("delete machines", "reboot-delete", Exit.FORBIDDEN),
        ("delete machines", "reboot", Exit.DONE),
        ("list workflows", "reboot-delete", Exit.DONE),
    ],
)
def test_remediating_step_checks_the_permissions_it_needs_at_startup(right: str, remediate: str, code: Exit) -> None:
    """Permissions are checked at startup, so that a missing one is not first noticed when a machine is stuck."""
    bench = Bench(parameters={"remediate": remediate})
    verb, plural = right.split()
    bench.simulation.revoked_permissions.add((verb, plural))
    ending = bench.run()
    assert ending.exit is code, bench.text
    assert (right in ending.sentence) is (code is Exit.FORBIDDEN)


def test_step_needs_no_permission_to_write_leases_when_it_runs_outside_an_argo_workflow() -> None:
    simulation = Simulation()
    simulation.revoked_permissions |= {("create", "leases"), ("update", "leases")}
    assert Run(simulation).step("workers", scope="workers").exit is Exit.DONE


@pytest.mark.parametrize(("scope", "code"), [("all", Exit.DONE), ("workers", Exit.REFUSED)])
def test_cluster_without_workers_fails_a_workers_only_run_but_not_a_whole_cluster_run(scope: str, code: Exit) -> None:
    simulation = Simulation()
    pool = simulation.find("MachineDeployment", WORKERS)
    assert pool
    simulation.remove(pool)
    ending = Run(simulation).step("workers", scope=scope)
    assert ending.exit is code
    assert ("has no MachineDeployment: no workers to wait for" in ending.sentence) is (scope == "all")


@pytest.mark.thorough
def test_preflight_refuses_while_another_run_holds_the_lease() -> None:
    running = Bench()
    running.run()
    running.roll()
    ending = Bench("preflight", running.simulation, run_name="the-next").run(scope="workers")
    assert (ending.exit, ending.decision) == (Exit.REFUSED, Decision.REFUSED)
    assert "[fence]" in ending.sentence


def test_preflight_run_from_a_shell_does_not_check_whether_a_newer_workflow_supersedes_it() -> None:
    """A step started from a shell has no Workflow namespace in which to search for a newer run."""
    simulation = Simulation()
    simulation.change_pool_spec(CONTROL_PLANE, version="v1.35.1")
    run = Run(simulation)
    assert run.step("preflight", tcpGeneration="1").decision is Decision.ROLL
    assert says(run.lines[0], "Cluster default/homelab", "scope all", "budget 1", "watch mode")


class OddLease(Simulation):
    def get(self, kind: Kind, namespace: str, name: str) -> Object:
        if kind is LEASE:
            raise Malformed("its holder is 3")
        return super().get(kind, namespace, name)


def test_report_step_mentions_failure_to_release_the_lease() -> None:
    ending = Bench("report", OddLease(remediator=True)).run(scope="all")
    assert says(ending.sentence, "Lease", "its holder is 3")


def test_only_the_preflight_step_outputs_a_refused_decision_when_an_rbac_permission_is_missing() -> None:
    simulation = Simulation()
    simulation.revoked_permissions.add(("list", "machines"))
    assert Run(simulation).step("preflight").decision is Decision.REFUSED
    assert Run(simulation).step("workers").decision is None


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("held_back", "cut_again", "code", "decision"),
    [
        (30, False, Exit.DONE, Decision.ROLL),
        (3600, False, Exit.REFUSED, Decision.REFUSED),
        (3600, True, Exit.TIMED_OUT, Decision.REFUSED),
    ],
)
def test_preflight_waits_for_fresh_machine_status_after_a_workload_api_outage(
    held_back: float, cut_again: bool, code: Exit, decision: Decision
) -> None:
    """After a workload API outage, Cluster API updates the Machines' status one by one, so
    preflight must wait for all.
    """
    simulation = Simulation()
    faults.cut_workload_api(simulation)
    simulation.advance(360)
    for number in (1, 2):
        lags.hold_back(simulation, faults.get_machine(simulation, f"{CONTROL_PLANE}-{number}"), held_back)
    faults.restore_workload_api(simulation)
    simulation.change_pool_spec(CONTROL_PLANE, version="v1.35.1")
    if cut_again:
        simulation.at(365, lambda: faults.cut_workload_api(simulation))
    run = Run(simulation)
    ending = run.step("preflight")
    assert (ending.exit, ending.decision) == (code, decision)
    assert "waiting for Cluster API to report the status of homelab-cp-1" in run.lines[1]


@pytest.mark.parametrize(("seen_at", "told"), [(NOON, "12:00:00"), (None, "12:00:09")])
def test_final_log_line_of_a_step_has_the_timestamp_of_the_poll_that_produced_the_result(
    seen_at: object, told: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    simulation, out = Simulation(start=NOON), io.StringIO()
    simulation.advance(9)
    result = Result(Exit.DONE, "done", seen_at=seen_at)  # type: ignore[arg-type]
    monkeypatch.setitem(steps.STEPS, "workers", lambda _world, _parameters: result)
    world = steps.Environment(simulation, simulation, Journal(out))
    assert steps.run_step("workers", world, Bench().settings()) == result
    assert out.getvalue() == f"{told} ok: done\n"


LAST = LastRun(UID, RUN, {}, exit=3, message="two are down", recorded_at=NOON - timedelta(minutes=1))


@pytest.mark.parametrize(
    ("last", "attempts", "expected"),
    [
        (LAST, 2, Result(Exit.REFUSED, "two are down")),
        (LAST, 1, None),
        (None, 2, None),
        (LastRun(UID, RUN, {}, exit=None, message="", recorded_at=NOON), 2, None),
        (LastRun("another", RUN, {}, exit=3, message="two are down", recorded_at=NOON), 2, None),
    ],
    ids=["died", "tried again by a person", "first", "under way", "another run"],
)
def test_retried_pod_reuses_the_result_stored_by_a_pod_that_died(
    last: LastRun | None, attempts: int, expected: Result | None
) -> None:
    bench = Bench()
    bench.simulation.put_workflow(RUN, UID, nodes=nodes("workers", *["Failed"] * (attempts - 1), "Running"))
    found = steps.startup.stored_result(bench.world(), bench.settings(), Scope.WORKERS, LeaseState(last_run=last))
    assert found == expected

"""Tests that inject a fault at each API request of a run: a timeout never changes the result, and a missing permission
always fails the run.
"""

from functools import cache
from io import StringIO

import pytest

from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.errors import Forbidden, KubeError, Unreachable
from guards.output.journal import Journal
from guards.parameters import Parameters
from guards.simulator import LAB, Simulation
from guards.steps import Environment, run_step

WORKERS = "homelab-workers"


class Faulty(Simulation):
    """A simulation whose API server fails the `number`-th request by raising `error`."""

    def __init__(self, number: int, error: KubeError) -> None:
        super().__init__(timings=LAB, workers={WORKERS: 2})
        self._number, self._error = number, error
        self.change_pool_spec(WORKERS, config=f"{WORKERS}-2")

    def _count_request(self) -> None:
        super()._count_request()
        if self.request_count == self._number:
            raise self._error


def run(simulation: Simulation) -> Result:
    """Run the `preflight` and `workers` steps of a run with scope workers, and return the last result."""
    parameters = Parameters(cluster_name="homelab", scope="workers")
    world = Environment(simulation, simulation, Journal(StringIO()))
    ending = run_step("preflight", world, parameters)
    return run_step("workers", world, parameters) if ending.decision == "roll" else ending


@cache
def length() -> int:
    """Return the number of requests in a run without faults."""
    simulation = Faulty(0, Unreachable())
    assert run(simulation).exit == Exit.DONE
    assert simulation.request_count > 50
    return simulation.request_count


@pytest.mark.thorough
def test_run_succeeds_despite_a_timeout_at_any_single_request() -> None:
    endings = {number: run(Faulty(number, Unreachable("timed out"))) for number in range(1, length() + 1)}
    assert {number: ending for number, ending in endings.items() if ending.exit != Exit.DONE} == {}


@pytest.mark.thorough
def test_run_fails_with_the_permission_exit_code_whichever_api_request_is_forbidden() -> None:
    endings = {number: run(Faulty(number, Forbidden("no"))) for number in range(1, length() + 1)}
    assert {ending.exit for ending in endings.values()} == {Exit.FORBIDDEN}


@pytest.mark.parametrize("verb", ["get", "list", "watch"])
@pytest.mark.parametrize("plural", ["machines", "machinesets", "machinedeployments", "clusters"])
def test_run_that_lacks_an_rbac_permission_from_the_start_fails_and_names_the_permission(
    verb: str, plural: str
) -> None:
    simulation = Faulty(0, Unreachable())
    simulation.revoked_permissions.add((verb, plural))
    ending = run(simulation)
    assert ending.exit == Exit.FORBIDDEN
    assert f"{verb} {plural}.cluster.x-k8s.io in default" in ending.sentence

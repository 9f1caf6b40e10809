"""Helpers for event storms, in which watched objects change every second without any progress."""

from collections.abc import Callable
from io import StringIO
from typing import Any

from guards.exits import Exit
from guards.kube.access import Kind
from guards.output.journal import Journal
from guards.parameters import Parameters
from guards.simulator.rehearsals.scenarios import SCENARIOS
from guards.steps import Environment, run_step

TEN_MINUTES = 600


def lists_in_a_storm(scenario: str) -> tuple[Exit, list[float]]:
    """Run the `workers` step in an event storm. Return its exit code and the simulated time of each list request."""
    world, lists = SCENARIOS[scenario].simulation(), []
    ask = world.list

    def counted(kind: Kind, namespace: str, labels: str, read: Callable[[Any], Any]) -> Any:
        lists.append(world.engine.elapsed_seconds)
        return ask(kind, namespace, labels, read)

    def storm() -> None:
        for kind in ("Machine", "MachineSet", "MachineDeployment", "TalosConfig"):
            world.touch(world.records_of_kind(kind)[0])
        world.engine.after(1, storm)

    world.list = counted  # type: ignore[method-assign]
    storm()
    parameters = Parameters.model_validate({"clusterName": "homelab", "scope": "workers", "workersTimeout": "25m"})
    ending = run_step("workers", Environment(world, world, Journal(StringIO())), parameters)
    return ending.exit, lists


def busiest(lists: list[float]) -> int:
    """Return the highest number of list requests in any ten minutes."""
    return max(sum(began <= at < began + TEN_MINUTES for at in lists) for began in lists)

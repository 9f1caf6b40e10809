"""A rollout in the real controllers' order never exits with code 3, however its observation is disturbed.

A failing case is printed as a Roll. Replay it with its log: python -m tests.rollouts.oracle "Roll(...)"
"""

from dataclasses import dataclass
from random import Random
from typing import Any

import pytest
from hypothesis import event, given, settings
from hypothesis import strategies as st

from guards.exits import Exit
from guards.simulator import Simulation
from tests.rollouts.oracle.disturbances import ALL
from tests.rollouts.oracle.judge import unfinished
from tests.rollouts.oracle.processes import Run, Stage, play

pytestmark = pytest.mark.thorough

CONTROL_PLANE, WORKERS = "homelab-cp", "homelab-workers"
CHANGES = ({"version": "v1.35.1"}, {"config": "next"}, {"infrastructure": "metal-2"})
searches = pytest.mark.parametrize(
    ("examples", "derandomize"), [(2, True), pytest.param(500, False, marks=pytest.mark.deep)]
)


@dataclass(frozen=True)
class Roll:
    """A rollout scenario with one commit and up to two disturbances. `seed` determines all durations and times."""

    seed: int
    api: str
    control_planes: int
    workers: int
    pools: tuple[str, ...]
    change: int
    disturbances: tuple[str, ...]
    start: int = 0
    """The second of the rollout at which the run starts."""

    def play(self) -> tuple[Simulation, Run]:
        simulation = Simulation(
            seed=self.seed, api=self.api, control_planes=self.control_planes, workers={WORKERS: self.workers}
        )
        for pool in self.pools:
            simulation.change_pool_spec(pool, **CHANGES[self.change])
        for disturbance in self.disturbances:
            ALL[disturbance](simulation, Random(f"{self.seed}/{disturbance}"))
        simulation.advance(self.start)
        return simulation, play(Stage(simulation))


WORLD: dict[str, st.SearchStrategy[Any]] = {
    "seed": st.integers(0, 10**6),
    "api": st.sampled_from(["v1beta2", "v1beta1"]),
    "control_planes": st.sampled_from([3, 5]),
    "workers": st.integers(2, 4),
    "pools": st.sampled_from([(CONTROL_PLANE,), (WORKERS,), (CONTROL_PLANE, WORKERS)]),
    "change": st.integers(0, len(CHANGES) - 1),
}
disturbances = st.lists(st.sampled_from(sorted(ALL)), max_size=2, unique=True).map(tuple)


def cannot_be_told(simulation: Simulation, run: Run) -> bool:
    """Return whether the run failed during a workload outage that Cluster API had not yet detected.

    The probe stays True for the first 50 s, so a new machine that has become Ready still appears to be starting.
    """
    unnoticed = not simulation.workload_reachable and simulation.cluster.remote_connection_probe.status == "True"
    return run.exit == Exit.REFUSED and unnoticed


def never_refused(roll: Roll) -> None:
    simulation, run = roll.play()
    event(f"exit {int(run.exit)}")
    if not cannot_be_told(simulation, run):
        assert run.exit in (Exit.DONE, Exit.TIMED_OUT), run.log
        assert run.exit != Exit.DONE or unfinished(simulation, *run.ended) == [], run.log


@searches
def test_healthy_rollout_is_not_mistaken_for_unsafe_because_of_clock_jumps_delays_or_api_outages(
    examples: int, derandomize: bool
) -> None:
    _try(st.builds(Roll, **WORLD, disturbances=disturbances), examples, derandomize)


@searches
def test_run_started_at_any_point_of_a_healthy_rollout_never_reports_it_as_unsafe(
    examples: int, derandomize: bool
) -> None:
    """Check that a run started at any time during a healthy rollout never exits with code 3.

    No disturbances are injected, because a clock change before the first poll cannot be detected.
    """
    _try(st.builds(Roll, **WORLD, disturbances=st.just(()), start=st.integers(1, 2_500)), examples, derandomize)


def _try(rolls: st.SearchStrategy[Roll], examples: int, derandomize: bool) -> None:
    limits = settings(max_examples=examples, derandomize=derandomize, deadline=None, print_blob=True)
    limits(given(rolls)(never_refused))()

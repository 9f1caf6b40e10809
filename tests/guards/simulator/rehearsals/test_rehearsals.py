"""Tests of the real workflow steps in simulated clusters: scenario timelines are compared with golden files, and
results in random clusters with the simulator's true state.

Update the golden files: UPDATE_GOLDEN=1 python -m pytest --deep tests/guards/simulator/rehearsals/test_rehearsals.py

Repeat one random cluster: WORLD_SEED=<seed> python -m pytest tests/guards/simulator/rehearsals/test_rehearsals.py.
Run more with WORLDS=500.
"""

import math
import os
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import timedelta
from io import StringIO
from pathlib import Path
from random import Random

import pytest
from rich.console import Console

from guards.core.verdict import Result
from guards.exits import Exit
from guards.output.journal import Journal
from guards.parameters import Parameters
from guards.simulator import Simulation, faults
from guards.simulator.engine import COALESCE_SECONDS
from guards.simulator.records import MachineRecord
from guards.simulator.rehearsals.scenarios import SCENARIOS
from guards.simulator.wire.machines import FAKE_ADMIN_CREDENTIAL
from guards.steps import Environment, run_step
from tests.guards.simulator.rehearsals.played import played
from workflows.rehearse.play import rehearse_scenario
from workflows.rehearse.show import format_timeline, print_rehearsal

GOLDEN = Path(__file__).parents[3] / "golden"
UPDATE = os.environ.get("UPDATE_GOLDEN") == "1"
SEEDS = [0, 1, 3, *(pytest.param(seed, marks=pytest.mark.deep) for seed in (2, *range(4, 20)))]
if "WORLD_SEED" in os.environ:
    SEEDS = [int(os.environ["WORLD_SEED"])]
elif "WORLDS" in os.environ:
    SEEDS = range(int(os.environ["WORLDS"]))
REPLAY = "again: WORLD_SEED={seed} python -m pytest tests/guards/simulator/rehearsals/test_rehearsals.py"
TIMELINES = (
    "healthy",
    "converged",
    "late-nodes",
    "too-late-nodes",
    "second-failure",
    "stuck",
    "stuck-drain",
    "refusal",
    "paused",
    "etcd-hook",
    "quorum-hold",
    "unserved-hook",
    "all-in-place",
)
ON_BOTH_APIS = ("healthy", "second-failure", "etcd-hook")


@pytest.mark.thorough
@pytest.mark.parametrize(
    "name", [*TIMELINES, *(pytest.param(name, marks=pytest.mark.deep) for name in SCENARIOS if name not in TIMELINES)]
)
def test_scenario_timeline_matches_golden_file(name: str) -> None:
    rehearsal = played(name)
    assert rehearsal.exit == SCENARIOS[name].expected_exit_code, format_timeline(rehearsal)
    path = GOLDEN / f"{name}.txt"
    if UPDATE:
        path.write_text(format_timeline(rehearsal), encoding="utf-8")
    assert path.exists(), f"{path} is missing; write it with UPDATE_GOLDEN=1 and read it"
    assert format_timeline(rehearsal) == path.read_text(encoding="utf-8")


def test_golden_files_and_scenarios_correspond_one_to_one() -> None:
    assert sorted(path.stem for path in GOLDEN.glob("*.txt")) == sorted(SCENARIOS)


@pytest.mark.thorough
@pytest.mark.parametrize(
    "name",
    [*ON_BOTH_APIS, *(pytest.param(name, marks=pytest.mark.deep) for name in SCENARIOS if name not in ON_BOTH_APIS)],
)
def test_scenario_timeline_is_the_same_with_v1beta1_and_v1beta2_and_contains_no_secret(name: str) -> None:
    new, old = played(name), played(name, "v1beta1")
    assert new.lines == old.lines
    assert FAKE_ADMIN_CREDENTIAL not in new.model_dump_json()


@pytest.mark.thorough
def test_parameter_overrides_change_the_rehearsal_result() -> None:
    rehearsal = rehearse_scenario("late-nodes", overrides={"handoverGrace": "0s"})
    assert rehearsal.exit == Exit.REFUSED
    assert "[G2]" in rehearsal.sentence


def test_unknown_scenario_error_suggests_the_closest_name() -> None:
    with pytest.raises(ValueError, match="did you mean second-failure"):
        rehearse_scenario("second-failur")


@pytest.mark.thorough
def test_rehearsal_prints_plain_to_pipe_colored_to_terminal_and_json_on_request(
    capsys: pytest.CaptureFixture[str],
) -> None:
    pipe, terminal = StringIO(), StringIO()
    failed = played("second-failure")
    print_rehearsal(failed, console=Console(file=pipe), log=True)
    assert pipe.getvalue() == (GOLDEN / "second-failure.txt").read_text(encoding="utf-8")
    print_rehearsal(failed, console=Console(file=terminal, force_terminal=True, width=80), log=True)
    assert "\x1b[" in terminal.getvalue()
    print_rehearsal(failed, "json")
    assert '"exit": 3' in capsys.readouterr().out
    with pytest.raises(ValueError, match="xml"):
        print_rehearsal(failed, "xml")


GRACE = timedelta(minutes=2)
"""The default of `handoverGrace`: how long a deleting and a starting control-plane machine may both be not Ready."""


@dataclass
class Offence:
    """An observer that records when a simulated pool first has more Machines not Ready than the budget allows."""

    simulation: Simulation
    at: float = math.inf
    """The simulated time of the first definite budget violation. Infinite if there was none.

    As rule G3 allows, any up-to-date control-plane machine with a Node may be not Ready while an old one is being
    deleted.
    """
    suspected: float = math.inf
    """The simulated time of the first budget violation under a stricter rule than for `at`. Infinite if there was none.

    Here a new machine that has already been Ready once counts as failed, not as still starting.
    """
    been_ready: set[str] = field(default_factory=set)

    def __post_init__(self) -> None:
        self.simulation.event_callbacks.append(self.poll)

    def poll(self) -> None:
        now = self.simulation.engine.elapsed_seconds
        for pool in self.simulation.pools():
            found = self.simulation.machines(pool)
            self.been_ready.update(m.name for m in found if m.is_reported_ready())
            down = [m for m in found if not m.is_reported_ready()]
            if len(down) > 1:
                starting = self._starting(down)
                if starting is None:
                    self.at = min(self.at, now)
                if starting is None or starting.name in self.been_ready:
                    self.suspected = min(self.suspected, now)

    def _starting(self, down: list[MachineRecord]) -> MachineRecord | None:
        """Return the new control-plane machine that may be not Ready while an old one is being deleted, or None.

        These two must be the only machines in `down`.
        """
        new = [m for m in down if m.deleted is None]
        since = [self.simulation.now() - m.deleted for m in down if m.deleted is not None]
        if len(down) != 2 or len(new) != 1 or since[0] >= GRACE or new[0].pool.scope != "control-plane":
            return None
        return new[0] if new[0].up_to_date and new[0].node_seen else None


def drive(simulation: Simulation) -> tuple[Result, str]:
    """Run `preflight`, `control-plane` and `workers` with default parameters. Return the last result and the log."""
    said = StringIO()
    world = Environment(simulation, simulation, Journal(said))
    parameters = Parameters(cluster_name="homelab")
    ending = run_step("preflight", world, parameters)
    assert ending.decision == "roll", ending
    for step in ("control-plane", "workers"):
        ending = run_step(step, world, parameters)
        if ending.exit != Exit.DONE:
            break
    return ending, said.getvalue()


def random_world(random: Random, seed: int) -> Simulation:
    """Return a cluster of 3 or 5 control-plane machines and 2 to 6 workers, with a random change to
    one scope or both.
    """
    simulation = Simulation(
        seed=seed,
        api=random.choice(["v1beta2", "v1beta1"]),
        control_planes=random.choice([3, 5]),
        workers={"homelab-workers": random.randint(2, 6)},
    )
    scopes = random.choice([("homelab-cp",), ("homelab-workers",), ("homelab-cp", "homelab-workers")])
    change = random.choice([{"version": "v1.35.1"}, {"config": "next"}, {"infrastructure": "metal-2"}])
    for pool in scopes:
        simulation.change_pool_spec(pool, **change)
    return simulation


@pytest.mark.thorough
@pytest.mark.parametrize("seed", SEEDS)
def test_random_healthy_cluster_completes_without_budget_violation(seed: int) -> None:
    print(REPLAY.format(seed=seed))
    simulation = random_world(Random(seed), seed)
    deleting, down = [], []
    simulation.event_callbacks.append(
        lambda: deleting.append(sum(m.deleted is not None for m in simulation.machines()))
    )
    simulation.event_callbacks.append(lambda: down.append(simulation.count_down_replicas("workers")))
    ending, said = drive(simulation)
    assert ending.exit == Exit.DONE, said
    assert all(m.up_to_date and m.is_serving for m in simulation.machines())
    assert max(deleting) <= 2, "one per scope"
    assert max(down) <= 1


def strike(simulation: Simulation, random: Random) -> None:
    """Make a Ready machine NotReady at a random moment while a new machine of the same pool is starting."""
    pool = random.choice([pool for pool in simulation.pools() if pool.generation > 1])
    coming = f"{pool.name}-{pool.replicas + random.randint(1, pool.replicas)}"

    def hit() -> None:
        others = [
            m for m in simulation.machines(pool) if m.name != coming and m.deleted is None and m.is_reported_ready()
        ]
        faults.not_ready(simulation, random.choice(others).name)

    moment = random.uniform(0, 250)  # the new machine needs 300 s or more
    simulation.schedule_when(
        lambda: simulation.machine(coming) is not None, lambda: simulation.engine.after(moment, hit)
    )


def strike_beside_a_deletion(simulation: Simulation, random: Random) -> None:
    """Make a Ready machine NotReady while an old machine of the same pool is being deleted, so that two are down."""
    pool = random.choice([pool for pool in simulation.pools() if pool.generation > 1])
    leaving = f"{pool.name}-{random.randint(1, pool.replicas)}"

    def gone_soon() -> bool:
        machine = simulation.machine(leaving)
        return machine is not None and machine.deleted is not None and not machine.is_reported_ready()

    def hit() -> None:
        others = [m for m in simulation.machines(pool) if m.name != leaving and m.is_reported_ready()]
        faults.not_ready(simulation, random.choice(others).name)

    simulation.schedule_when(gone_soon, lambda: simulation.engine.after(random.uniform(0, 50), hit))


@pytest.mark.thorough
@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("blow", [strike, strike_beside_a_deletion])
def test_run_fails_at_the_first_poll_after_a_second_machine_goes_down(
    seed: int, blow: Callable[[Simulation, Random], None]
) -> None:
    print(REPLAY.format(seed=seed))
    random = Random(seed)
    simulation = random_world(random, seed)
    offence = Offence(simulation)
    blow(simulation, random)
    ending, said = drive(simulation)
    assert ending.exit == Exit.REFUSED, said
    assert offence.suspected < math.inf
    ended = simulation.engine.elapsed_seconds
    assert offence.suspected <= ended <= offence.at + COALESCE_SECONDS + 0.01, f"{offence.at}: {said}"
    moving = any(not m.up_to_date for m in simulation.machines())
    assert ("cluster.x-k8s.io/paused=true" in ending.sentence) == moving, "the brake, where something still moves"

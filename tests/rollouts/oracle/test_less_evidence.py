"""End-to-end test of invariant `confirmed-down`: hiding any single field or object from the API responses never causes
more remediation.
"""

from functools import cache
from random import Random

import pytest

from guards.exits import Exit
from guards.simulator import LAB, Simulation
from tests.rollouts.oracle.evidence import Piece, pieces
from tests.rollouts.oracle.scenes import CONTROL_PLANE, WORKERS, Scene, undisturbed

pytestmark = pytest.mark.thorough

SEED = 9
ACTS = {
    "worker": Scene(WORKERS, 3, 3, stuck=1, step="ready", broken=True, named=False, allowed=2),
    "control plane": Scene(CONTROL_PLANE, 3, 2, stuck=3, step="ready", broken=False, named=False, allowed=2),
}
"""Scenarios in which a machine is stuck and the run is expected to remediate it."""
NO_ACTS = {
    "a neighbour is silent": Scene(WORKERS, 3, 3, 1, "ready", True, False, 2, ((100, "is silent", 0),)),
    "a learner": Scene(CONTROL_PLANE, 3, 2, 3, "ready", True, False, 2, ((100, "becomes a learner", 0),)),
    "a dead voter": Scene(
        CONTROL_PLANE, 3, 2, 3, "ready", True, False, 2, ((100, "leaves a dead voter under its name", 0),)
    ),
    "no address": Scene(WORKERS, 3, 3, 1, "ready", True, False, 2, ((100, "has no address", 2),)),
}
"""Scenarios in which a machine is stuck but must not be remediated."""
SCENES = ACTS | NO_ACTS


@cache
def whole(name: str) -> tuple[frozenset[str], int, float, tuple[Piece, ...]]:
    """Return the scenario's baseline with nothing hidden: the remediated UIDs, the action count, the second from which
    to hide data, and all API data that can be hidden.
    """
    judge, _ = undisturbed(SCENES[name])
    since = judge.acts[0].at - 60 if judge.acts else 150.0
    simulation = Simulation(seed=1, timings=LAB, control_planes=3, workers={WORKERS: SCENES[name].workers})
    simulation.change_pool_spec(SCENES[name].pool, config="next")
    simulation.advance(since)
    return frozenset(act.uid for act in judge.acts), len(judge.acts), since, tuple(pieces(simulation))


@pytest.mark.parametrize(
    "name",
    [
        "worker",
        "a dead voter",
        *(
            pytest.param(name, marks=pytest.mark.deep)
            for name in ("control plane", "a neighbour is silent", "a learner", "no address")
        ),
    ],
)
def test_with_complete_api_data_only_the_scenarios_that_allow_remediation_are_remediated(name: str) -> None:
    assert (whole(name)[1] > 0) == (name in ACTS)


@pytest.mark.parametrize(
    ("name", "count"),
    [("worker", 1), ("a dead voter", 1), *(pytest.param(name, 300, marks=pytest.mark.deep) for name in SCENES)],
)
def test_hiding_any_field_or_object_from_api_responses_never_causes_more_remediation(name: str, count: int) -> None:
    touched, acts, since, all_pieces = whole(name)
    for piece in Random(SEED).sample(all_pieces, count):
        judge, run = SCENES[name].play(piece, since)
        what = f"without {piece} from second {since} on: {judge.acts} {judge.offences} {run.sentence}"
        assert run.exit != Exit.BUG, what
        assert len(judge.acts) <= acts, what
        assert {act.uid for act in judge.acts} <= touched, what
        assert judge.offences == [], what

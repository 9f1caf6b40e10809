"""In random scenarios, remediation obeys its invariants, and a run succeeds only if the rollout is complete.

A failing scenario is printed as a Scene. Replay it with its log: python -m tests.rollouts.oracle "Scene(...)"
"""

import pytest
from hypothesis import HealthCheck, event, example, given, settings

from guards.exits import Exit
from guards.simulator import Simulation
from tests.rollouts.oracle.judge import unfinished
from tests.rollouts.oracle.scenes import WORKERS, Scene, scenes

DIES_AT_THE_END = Scene(
    WORKERS, 3, 2, stuck=1, step="boot", broken=False, named=False, allowed=1,
    troubles=((390, "loses power", 0), (129, "the server's clock goes forth", 0)),
)  # fmt: skip
"""A scenario in which a machine loses power five seconds before the run's last poll."""


def not_missed_yet(simulation: Simulation) -> set[str]:
    """Return the "does not serve" messages to excuse: those of powered-off machines whose Node is still Ready, because
    Kubernetes takes 40 s to notice.
    """
    dead = [
        m for m in simulation.machines() if m.node and m.node.is_offline and not m.is_rebooting and m.deleted is None
    ]
    return {f"{m.name} does not serve" for m in dead if m.node and m.node.status == "True"}


@pytest.mark.thorough
@pytest.mark.parametrize(("examples", "derandomize"), [(5, True), pytest.param(2_000, False, marks=pytest.mark.deep)])
def test_remediation_never_violates_safety_rules_in_random_scenarios(examples: int, derandomize: bool) -> None:
    @settings(
        max_examples=examples,
        derandomize=derandomize,
        deadline=None,
        print_blob=True,
        suppress_health_check=[HealthCheck.too_slow],
    )
    @example(DIES_AT_THE_END)
    @given(scenes)
    def judged(scene: Scene) -> None:
        judge, run = scene.play()
        event(f"exit {int(run.exit)}, {len(judge.acts)} acts")
        assert judge.offences == [], run.sentence
        assert run.exit != Exit.BUG, run.sentence
        if run.exit == Exit.DONE and run.decision == "roll":
            wrong = set(unfinished(judge.simulation, "control-plane", "workers"))
            assert wrong <= not_missed_yet(judge.simulation), run.sentence

    judged()

"""A step that is killed at any point and restarted ends with the same exit code and rule.

Replay one kill: KILL=<scenario>:<moment> python -m pytest tests/rollouts/oracle/test_kills.py
"""

import os
from dataclasses import replace
from functools import cache
from random import Random

import pytest

from guards.simulator.rehearsals.scenarios import SCENARIOS
from tests.rollouts.oracle.processes import Run, Stage, play
from tests.rollouts.oracle.scenes import Scene, undisturbed
from tests.rollouts.oracle.test_less_evidence import ACTS

ONE = os.environ.get("KILL", "").partition(":")
SEED = 5
SHORT = ("late-nodes", "too-late-nodes", "second-failure", "blind")
LONG = ("healthy", "outage", "second-commit", "scaled", "brake", "stuck", "stuck-drain")


def played(name: str, *kill_at: int) -> Run:
    return play(Stage(SCENARIOS[name].simulation(), kill_at=kill_at), SCENARIOS[name].parameters)


whole = cache(played)


def survives(name: str, moment: int) -> None:
    killed = played(name, moment)
    again = f"again: KILL={name}:{moment} python -m pytest tests/rollouts/oracle/test_kills.py\n{killed.log}"
    assert (killed.exit, killed.rules) == (whole(name).exit, whole(name).rules), again


def moments(name: str) -> range:
    """Return the numbers of all simulator events and API writes at which the scenario's step can be killed.

    At the last one, its result is already stored.
    """
    return range(1, whole(name).moments + 1)


@pytest.mark.thorough
@pytest.mark.parametrize("name", [ONE[0]] if ONE[0] else SHORT)
def test_step_that_is_killed_at_a_random_moment_and_restarted_ends_with_the_same_result(name: str) -> None:
    for moment in [int(ONE[2])] if ONE[0] else Random(SEED).sample(moments(name), 2):
        survives(name, moment)


@pytest.mark.deep
@pytest.mark.parametrize("name", SHORT + LONG)
def test_step_ends_with_the_same_result_no_matter_when_it_is_killed_and_restarted(name: str) -> None:
    for moment in moments(name):
        survives(name, moment)


def does_no_more(scene: Scene, moment: int) -> None:
    """Assert that a kill at this point repeats no remediation action and otherwise keeps the result.

    A kill between recording an action and sending it skips the action.
    """
    (judge, run), (killed_judge, killed) = undisturbed(scene), replace(scene, kills=(moment,)).play()
    done, done_then = ([(act.kind, act.machine) for act in each.acts] for each in (judge, killed_judge))
    again = f"again: python -m tests.rollouts.oracle {str(replace(scene, kills=(moment,)))!r}\n{killed.sentence}"
    assert killed_judge.offences == [], again
    if done_then == done:
        assert (killed.exit, killed.rules) == (run.exit, run.rules), again
    else:
        assert (done[: len(done_then)], killed.rules) == (done_then, {"R-ladder"}), again


@pytest.mark.thorough
def test_killed_step_never_repeats_remediation_action() -> None:
    """Check that a reboot is not repeated if the step is killed just after recording it, or just after sending it."""
    recorded = undisturbed(ACTS["worker"])[1].acted[0][0]
    for moment in (recorded, recorded + 1):
        does_no_more(ACTS["worker"], moment)


@pytest.mark.deep
@pytest.mark.parametrize("name", ACTS)
def test_no_reboot_or_delete_is_repeated_no_matter_when_the_step_is_killed(name: str) -> None:
    for moment in range(1, undisturbed(ACTS[name])[1].moments):
        does_no_more(ACTS[name], moment)

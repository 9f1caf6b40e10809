"""Tests in which the run's process freezes between a poll and a remediation action while the cluster changes."""

from collections.abc import Callable

import pytest

from guards.simulator import faults
from tests.rollouts.oracle.processes import Stage, play
from tests.rollouts.oracle.scenes import IMPATIENT, Scene, undisturbed
from tests.rollouts.oracle.test_less_evidence import ACTS

ROUND = 30
"""The number of requests that lead up to a remediation action: connection, Talos queries, poll and Lease."""


def two_requests(scene: Scene) -> list[int]:
    """Return the numbers of the first and the last API request that lead up to the first remediation action."""
    _, act = undisturbed(scene)[1].acted[0]
    return [act - ROUND, act - 1]


def all_requests(scene: Scene) -> list[int]:
    """Return the numbers of all API requests that lead up to any remediation action."""
    return [n for _, act in undisturbed(scene)[1].acted for n in range(act - ROUND, act)]


freezes = pytest.mark.parametrize(
    ("name", "requests"),
    [("worker", two_requests), *(pytest.param(name, all_requests, marks=pytest.mark.deep) for name in ACTS)],
)


def a_neighbour_dies(stage: Stage) -> None:
    """Power off a serving machine of the pool being rolled out, the only one with a generation above 1."""
    pool = next(pool for pool in stage.simulation.pools() if pool.generation > 1)
    faults.cut_power(stage.simulation, next(m.name for m in stage.simulation.machines(pool) if m.is_serving))
    stage.simulation.advance(15)


@pytest.mark.thorough
@freezes
def test_run_whose_process_was_paused_does_not_remediate_based_on_data_read_before_the_pause(
    name: str, requests: Callable[[Scene], list[int]]
) -> None:
    for request in requests(ACTS[name]):
        judge, run = ACTS[name].play(pause=(request, a_neighbour_dies))
        assert judge.offences == [], f"stood still before request {request}: {run.sentence}"


@pytest.mark.thorough
def test_safety_checker_flags_a_reboot_that_is_sent_although_another_machine_has_just_died() -> None:
    """Check that the oracle flags a reboot sent just after a peer machine died.

    No client can close this race, so it is the positive control for the process-freeze test.
    """
    _, request = undisturbed(ACTS["worker"])[1].acted[0]
    judge, _ = ACTS["worker"].play(pause=(request, a_neighbour_dies))
    assert [offence.split()[0] for offence in judge.offences] == ["available-peers"]


@pytest.mark.thorough
@freezes
def test_run_that_wakes_up_from_a_freeze_does_not_remediate_if_another_run_has_taken_the_lease(
    name: str, requests: Callable[[Scene], list[int]]
) -> None:
    """While the process is frozen, its Workflow ends and another run takes the Lease, remediates and finishes."""
    for request in requests(ACTS[name]):
        done: list[int] = []

        def succeed(first: Stage, done: list[int] = done) -> None:
            first.ended()
            first.simulation.advance(70)
            assert first.judge is not None
            play(
                Stage(first.simulation, first.talos, "successor", first.judge),
                IMPATIENT | {"maxRemediations": "2", "remediate": "reboot-delete"},
            )
            done.append(len(first.judge.acts))

        judge, run = ACTS[name].play(pause=(request, succeed))
        assert done[0] > 0
        assert (len(judge.acts), judge.offences) == (done[0], []), f"woken before request {request}: {run.sentence}"

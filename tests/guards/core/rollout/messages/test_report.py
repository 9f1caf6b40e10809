"""Tests of the log lines of a poll, and of a run's progress count."""

import pytest

from guards.core.poll import Poll
from guards.core.rollout.messages.log_lines import (
    MAX_PODS_PER_MACHINE,
    count_progress,
    verdict_lines,
    weighted_progress,
)
from guards.core.run_state import RunState
from guards.core.verdict import Finding, Verdict
from guards.exits import Exit
from guards.shared.values import Ready
from tests.support.core.builders import NOON, deleting, down, machine, old, parameters, snapshot

FOUND = (Finding("G6", "one too many"),)


def test_poll_logs_the_machine_counts_then_its_findings_then_the_status_message() -> None:
    assert verdict_lines(Verdict(None, "waiting", FOUND, machine_count_lines=("workers: 2/3",))) == [
        "workers: 2/3",
        *FOUND,
        "  waiting",
    ]


def test_log_lines_of_a_finished_rollout_contain_its_findings_but_not_its_final_status_message() -> None:
    assert verdict_lines(Verdict(Exit.DONE, "done", FOUND)) == [*FOUND]


@pytest.mark.parametrize(
    ("machines", "through"),
    [
        ((machine("w-1"), machine("w-2"), machine("w-3")), 3),
        ((old("w-1"), machine("w-2"), machine("w-3")), 2),
        ((down("w-1"), old("w-2"), machine("w-3")), 1),
        ((deleting("w-1", outdated_reasons=(), ready_status=Ready.TRUE), machine("w-2")), 1),
        ((machine("w-1"), machine("w-2"), machine("w-3"), machine("w-4")), 3),
    ],
    ids=["all", "outdated", "down", "deleting", "one too many"],
)
def test_progress_counts_machines_that_are_up_to_date_and_ready(machines: tuple, through: int) -> None:  # type: ignore[type-arg]
    def through_of(scope: str) -> tuple[int, int]:
        return count_progress(Poll(snapshot(*machines), RunState(started_at=NOON), parameters(scope=scope)))

    assert through_of("workers") == (through, 3)
    assert through_of("control-plane") == (3, 3)
    assert through_of("all") == (through + 3, 6)


def test_progress_is_not_ahead_of_the_machines_when_argo_adds_the_finished_pods() -> None:
    machines = old("w-1"), machine("w-2"), machine("w-3")
    done, total = weighted_progress(Poll(snapshot(*machines), RunState(started_at=NOON), parameters(scope="workers")))
    assert 0.65 < done / total < (done + 2 * MAX_PODS_PER_MACHINE) / (total + 2 * MAX_PODS_PER_MACHINE) <= 2 / 3

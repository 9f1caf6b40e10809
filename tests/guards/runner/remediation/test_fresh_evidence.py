"""A reboot or delete is decided again on the evidence that is read just before it."""

from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import partial

import pytest

from guards.core.evidence import TalosAnswers
from guards.core.model import Snapshot
from guards.core.poll import Poll
from guards.runner.remediator import EvidenceReader
from guards.simulator import faults
from guards.simulator.rehearsals.scenarios import WORKERS
from tests.guards.runner.remediation.test_crashes import bench_of
from tests.support.remediation.bench import Bench, node_registered_condition
from tests.support.remediation.stuck_worlds import answer

pytestmark = pytest.mark.thorough

STUCK = f"{WORKERS}-4"
Evidence = tuple[Snapshot, TalosAnswers]
Change = Callable[[Snapshot, TalosAnswers], Evidence]


def bench_with_silent_machine() -> Bench:
    bench = bench_of("workers", heals=False)
    world = bench.simulation
    world.schedule_when(node_registered_condition(world, STUCK), lambda: faults.cut_power(world, STUCK))
    return bench


def delay_of_delete(change: Change, monkeypatch: pytest.MonkeyPatch) -> timedelta:
    """Change the evidence at the first attempt to delete a silent machine, and return how much later it is deleted."""
    bench = bench_with_silent_machine()
    attempted_at: list[datetime] = []
    read_fresh = EvidenceReader.read_fresh

    def read_changed(reader: EvidenceReader, poll: Poll) -> Evidence:
        attempted_at.append(poll.now)
        snapshot, answers = read_fresh(reader, poll)
        if len(attempted_at) == 1:
            snapshot, answers = change(snapshot, answers)
            reader.last_answers = answers
        return snapshot, answers

    monkeypatch.setattr(EvidenceReader, "read_fresh", read_changed)
    bench.run()
    assert (bench.reboots, bench.deletes) == (0, 1), bench.text
    return attempted_at[-1] - attempted_at[0]


def talos_answers(snapshot: Snapshot, answers: TalosAnswers, booted_at: datetime | None = None) -> Evidence:
    (machine,) = (machine for machine in snapshot.machines if machine.name == STUCK)
    response = answer(machine, booted_at or machine.created_at, answers.begun_at)
    return snapshot, replace(answers, machines={**answers.machines, machine.uid: response})


def kubelet_reports(snapshot: Snapshot, answers: TalosAnswers) -> Evidence:
    machines = tuple(replace(machine, is_kubelet_unresponsive=False) for machine in snapshot.machines)
    return replace(snapshot, machines=machines), answers


@pytest.mark.parametrize("sign_of_life", [talos_answers, kubelet_reports])
def test_sign_of_life_just_before_a_delete_restarts_the_wait(
    sign_of_life: Change, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert delay_of_delete(sign_of_life, monkeypatch) >= timedelta(minutes=3)  # stuckAfter


def test_delete_is_withheld_if_a_reboot_has_become_possible(monkeypatch: pytest.MonkeyPatch) -> None:
    # A delete's order has the boot time 0, so with this answer the two orders differ only in their action.
    answers_with_unset_clock = partial(talos_answers, booted_at=datetime.fromtimestamp(0, UTC))
    assert delay_of_delete(answers_with_unset_clock, monkeypatch) > timedelta(0)

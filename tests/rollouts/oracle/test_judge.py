"""Self-test of the safety oracle: a small scenario deliberately violates each rule."""

from collections.abc import Callable

import pytest

from guards.kube.access import MACHINE
from guards.parameters import RebootMode
from guards.simulator import LAB, SimulatedTalos, Simulation, etcd_faults, faults
from tests.rollouts.oracle.judge import Judge, unfinished
from tests.rollouts.oracle.processes import Machines, Process, Stage
from tests.support.simulator.machines import itself
from tests.support.simulator.reading import NAMESPACE, run_until_rolled

CP, WORKERS = "homelab-cp", "homelab-workers"


class Reckless:
    """A step that reboots and deletes machines through the usual clients, without any safety check."""

    def __init__(self, allowed: int = 9) -> None:
        self.simulation = Simulation(timings=LAB, remediator=True)
        self.judge = Judge(self.simulation, allowed)
        stage = Stage(self.simulation, SimulatedTalos(self.simulation), judge=self.judge)
        self.process = Process(stage)
        self.talos = Machines(stage, self.process)

    def reboot(self, name: str) -> None:
        self.talos.connect(itself(self.simulation, name)).reboot(RebootMode.POWERCYCLE)

    def delete(self, name: str) -> None:
        metadata = self.simulation.get(MACHINE, NAMESPACE, name)["metadata"]
        self.process.delete(MACHINE, NAMESPACE, name, metadata["uid"], metadata["resourceVersion"])

    def wait(self, seconds: float) -> None:
        self.simulation.advance(seconds)

    @property
    def broken(self) -> list[str]:
        """The sorted, distinct IDs of the violated rules."""
        return sorted({offence.split()[0] for offence in self.judge.offences})


def quietly(step: Reckless) -> None:
    """Remediate safely: one machine, and the next only after the first has recovered."""
    step.reboot(f"{CP}-1")
    step.wait(120)
    step.delete(f"{WORKERS}-1")


def a_vote_too_many(step: Reckless) -> None:
    etcd_faults.stop_etcd(step.simulation, f"{CP}-2")
    step.reboot(f"{CP}-1")


def a_vote_that_only_the_dead_had(step: Reckless) -> None:
    """Reboot one of three running etcd members while a fourth, dead voter exists.

    The two left are no majority of four.
    """
    etcd_faults.add_stale_member(step.simulation, f"{CP}-1")
    step.reboot(f"{CP}-1")


def beside_a_dead_machine(step: Reckless) -> None:
    faults.cut_power(step.simulation, f"{WORKERS}-2")
    step.wait(60)
    step.reboot(f"{WORKERS}-1")


def beside_one_that_a_reboot_took(step: Reckless) -> None:
    step.reboot(f"{WORKERS}-1")
    step.reboot(f"{WORKERS}-2")


def beside_an_empty_slot(step: Reckless) -> None:
    step.simulation.plan(f"{WORKERS}-1", drain=0, shutdown=0, finalize=0)
    (machine_set,) = step.simulation.records_of_kind("MachineSet")
    faults.pause(step.simulation, "MachineSet", machine_set.name)
    step.delete(f"{WORKERS}-1")
    step.wait(60)
    faults.resume(step.simulation, "MachineSet", machine_set.name)
    step.reboot(f"{WORKERS}-2")


def once_too_often(step: Reckless) -> None:
    step.reboot(f"{WORKERS}-1")
    step.wait(120)
    step.reboot(f"{WORKERS}-1")


def while_it_is_paused(step: Reckless) -> None:
    faults.pause(step.simulation, "Machine", f"{WORKERS}-1")
    step.delete(f"{WORKERS}-1")


@pytest.mark.parametrize(
    ("wrong", "rules"),
    [
        (quietly, []),
        (a_vote_too_many, ["etcd-quorum"]),
        (a_vote_that_only_the_dead_had, ["etcd-quorum"]),
        (beside_a_dead_machine, ["available-peers"]),
        (beside_one_that_a_reboot_took, ["one-at-a-time"]),
        (beside_an_empty_slot, ["acting-scope", "available-peers", "one-at-a-time"]),
        (once_too_often, ["once-only"]),
        (while_it_is_paused, ["acting-scope"]),
    ],
)
def test_safety_checker_detects_deliberately_unsafe_reboots_and_deletes(
    wrong: Callable[[Reckless], None], rules: list[str]
) -> None:
    step = Reckless()
    wrong(step)
    assert step.broken == rules, step.judge.offences


def test_safety_checker_reports_rule_s4_when_a_run_remediates_more_often_than_allowed() -> None:
    step = Reckless(allowed=1)
    quietly(step)
    assert step.broken == ["action-limit"]


def test_safety_checker_counts_a_reboot_request_as_a_remediation_even_if_it_was_lost_in_transit() -> None:
    step = Reckless()
    for fault, counted in (("refused", 0), ("lost before", 1)):
        faults.set_reboot_fault(step.simulation, f"{WORKERS}-1", faults.RebootFault(fault))
        with pytest.raises(Exception, match="Reboot"):
            step.reboot(f"{WORKERS}-1")
        assert len(step.judge.acts) == counted


def test_safety_checker_treats_a_rollout_as_unfinished_while_a_machine_is_outdated_or_down() -> None:
    simulation = Simulation(timings=LAB)
    assert unfinished(simulation, "workers") == []
    simulation.change_pool_spec(WORKERS, config="next")
    assert unfinished(simulation, "control-plane") == []
    assert unfinished(simulation, "workers") == [f"{WORKERS}-{n} is outdated" for n in (1, 2, 3)]
    run_until_rolled(simulation, WORKERS)
    assert unfinished(simulation, "workers") == []
    faults.cut_power(simulation, f"{WORKERS}-5")
    assert unfinished(simulation, "workers") == [f"{WORKERS}-5 does not serve"]

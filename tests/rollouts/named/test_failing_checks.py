"""A user's failing check is postponed only with the word, and the successor must then pass it."""

import re
from collections.abc import Callable

import pytest

from guards.simulator import faults
from tests.rollouts.unattended.installation import Installation
from tests.rollouts.unattended.recipes import add_check, remedies
from tests.support.rollouts.lab import HOUR, Lab
from tests.support.rollouts.replacing import replace_machine

pytestmark = pytest.mark.thorough

STATES: dict[str, Callable[[Lab, str], object]] = {
    "ready": lambda _lab, _name: None,
    "degraded": faults.break_infrastructure,
    "dead": Lab.break_node,
}
WHILE = 600  # seconds, for a run that keeps waiting


def with_fault(state: str, *names: str) -> Lab:
    """Return a cluster whose check fails until these machines are gone."""
    lab = Lab()
    lab.check(lambda: set(names) <= set(lab.removed))
    for name in names:
        STATES[state](lab, name)
    lab.advance(60)
    return lab


def advised(lab: Lab) -> str:
    return " ".join((lab.runs[-1].sentence or "", *(notice.text for notice in lab.urgent)))


@pytest.mark.parametrize("name", ["w-2", "cp-2"])
@pytest.mark.parametrize("state", STATES)
def test_machine_goes_with_the_word_and_not_without(state: str, name: str) -> None:
    lab = with_fault(state, name)
    replace_machine(lab, name, WHILE)
    assert lab.grants == []
    lab.stop_run()
    run = replace_machine(lab, name, HOUR, repairMachines=name)
    assert (run.exit, lab.removed, lab.records) == (0, [name], []), run.sentence


@pytest.mark.parametrize("state", ["degraded", "dead"])
def test_run_for_a_machine_that_is_down_ends_and_advises_only_the_word(state: str) -> None:
    lab = with_fault(state, "w-2")
    run = replace_machine(lab, "w-2", HOUR)
    run.refused("check")
    assert "--replace w-2 --data-exists-elsewhere" in run.sentence
    assert not re.search("by-hand|delete machines|gate open", run.sentence)


def test_printed_commands_replace_a_ready_worker_with_a_failed_disk() -> None:
    site = Installation(workers={"w": 3})
    try:
        add_check(site, lambda: bool(site.removed))
        site.submit(replaceMachine="w-2", scope="workers")
        site.live(900)
        commands = [remedy["command"] for remedy in remedies(site) if remedy["command"]]
        assert any(command.endswith("--replace w-2 --data-exists-elsewhere") for command in commands), commands
        assert not any("gate open" in command for command in commands)
    finally:
        site.end_processes()


@pytest.mark.parametrize("state", STATES)
def test_successor_must_pass_the_check(state: str) -> None:
    lab = with_fault(state, "w-2")
    lab.check(lambda: False)
    run = replace_machine(lab, "w-2", 2 * WHILE, repairMachines="w-2")
    assert (run.exit != 0, lab.removed, len(lab.records)) == (True, ["w-2"], 1)


def test_two_dead_workers_go_one_after_the_other_although_the_check_needs_both() -> None:
    lab = with_fault("dead", "w-2", "w-3")
    replace_machine(lab, "w-2", HOUR, repairMachines="w-2")
    assert lab.removed == ["w-2"]
    run = replace_machine(lab, "w-3", HOUR, repairMachines="w-3")
    assert (run.exit, lab.removed, lab.records) == (0, ["w-2", "w-3"], []), run.sentence


def test_word_for_a_ready_machine_postpones_nothing_while_another_is_down() -> None:
    lab = with_fault("dead", "w-3")
    replace_machine(lab, "cp-2", WHILE, repairMachines="cp-2")
    assert lab.grants == []


def test_word_for_a_ready_machine_postpones_nothing_until_an_earlier_replacement_is_closed() -> None:
    lab = with_fault("ready", "w-2", "w-3")
    replace_machine(lab, "w-2", WHILE, repairMachines="w-2")
    lab.stop_run()
    lab.at(lab.seconds + WHILE, lambda: lab.removed == ["w-2"] and lab.close_records())
    started_at = lab.seconds
    run = replace_machine(lab, "w-3", HOUR, repairMachines="w-3")
    assert (run.exit, lab.removed_at("w-3") > started_at + WHILE) == (0, True), run.sentence


def test_word_for_a_ready_machine_does_not_cover_a_check_that_begins_to_fail_afterwards() -> None:
    lab = Lab()
    lab.check(lambda: lab.seconds < 15)
    lab.at(100, lab.kill_pod)
    replace_machine(lab, "w-2", WHILE, repairMachines="w-2")
    assert lab.grants == []

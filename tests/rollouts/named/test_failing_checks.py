"""A user's failing check is postponed only with the word, and the successor must then pass it."""

import re
from collections.abc import Callable

import pytest

from guards.shared.messages.remedies import Risk
from guards.shared.storage import Disks, StorageEntry, StorageKind
from guards.simulator import faults
from tests.rollouts.unattended.installation import Installation
from tests.rollouts.unattended.recipes import add_check, follow, remedies, remedy_with, settle
from tests.support.rollouts.lab import HOUR, Lab
from tests.support.rollouts.replacing import replace_machine
from workflows.site.storage_levels import storage_entry_checks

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


@pytest.mark.parametrize(
    ("state", "name"),
    [
        ("ready", "cp-2"),
        ("degraded", "w-2"),
        ("dead", "cp-2"),
        pytest.param("ready", "w-2", marks=pytest.mark.deep),
        pytest.param("degraded", "cp-2", marks=pytest.mark.deep),
        pytest.param("dead", "w-2", marks=pytest.mark.deep),
    ],
)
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
    assert "; next: repair " in run.sentence  # the same command helps only after that


def test_printed_commands_replace_a_ready_worker_with_a_failed_disk() -> None:
    site = Installation(workers={"w": 3})
    try:
        add_check(site, lambda: bool(site.removed))
        site.submit(replaceMachine="w-2", scope="workers")
        site.live(900)
        assert not any("gate open" in remedy["command"] for remedy in remedies(site))
        word = remedy_with(site, "--replace w-2 --data-exists-elsewhere")
        assert (site.removed, word["loss"]) == ([], Risk.DATA)
        follow(site, word)
        assert (settle(site).sentence.count("w-2 has been replaced"), site.removed) == (1, ["w-2"])
    finally:
        site.end_processes()


@pytest.mark.parametrize("state", ["ready", pytest.param("degraded", marks=pytest.mark.deep), "dead"])
def test_successor_must_pass_the_check(state: str) -> None:
    lab = with_fault(state, "w-2")
    lab.check(lambda: False)
    run = replace_machine(lab, "w-2", 2 * WHILE, repairMachines="w-2")
    assert (run.exit != 0, lab.removed, len(lab.records)) == (True, ["w-2"], 1)


@pytest.mark.parametrize("name", ["w-2", "cp-2"])
def test_dead_rook_host_goes_with_the_word(name: str) -> None:
    lab = Lab()
    for check in storage_entry_checks(StorageEntry(StorageKind.ROOK, Disks.WIPED, "rook-ceph")):
        lab.checks[check] = lambda: sum(machine.is_serving for machine in lab.machines()) == 6
    lab.break_node(name)
    assert (replace_machine(lab, name, HOUR, repairMachines=name).exit, lab.removed) == (0, [name])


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


@pytest.mark.parametrize("state", STATES)
def test_word_does_not_cover_a_check_that_begins_to_fail_afterwards(state: str) -> None:
    lab = with_fault(state, "w-2")
    lab.advance(WHILE)
    fails_at = lab.seconds + 15
    lab.check(lambda: lab.seconds < fails_at)
    lab.after(100, lab.kill_pod)
    replace_machine(lab, "w-2", WHILE, repairMachines="w-2")
    assert lab.grants == []


def test_word_covers_a_check_that_is_slow_to_notice_the_failure() -> None:
    lab = with_fault("dead", "w-2")
    fails_at = lab.seconds + 15
    lab.check(lambda: lab.seconds < fails_at or bool(lab.removed))
    assert (replace_machine(lab, "w-2", HOUR, repairMachines="w-2").exit, lab.removed) == (0, ["w-2"])

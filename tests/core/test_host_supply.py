"""Whether the successors of a pool get a host."""

from dataclasses import replace

import pytest

from guards.core.gate.host_supply import host_outcomes
from guards.core.hosts import Claim, Host, HostState, Inventory, Problem, Template
from guards.core.model import Machine, MachineSet, Pool
from guards.core.outcomes import Outcome
from guards.parameters import Scope
from tests.core.builders import deleting, machine, old, pool, snapshot, starting

CP, WORKERS = pool(Scope.CONTROL_PLANE), pool(Scope.WORKERS)
OLD_CP, OLD = (old("cp-1"), old("cp-2"), old("cp-3")), (old("w-1"), old("w-2"), old("w-3"))
BROKEN = Problem("is broken", "repair it")
NEWCOMER = starting("w-4", has_host=False)


def evaluate(
    *,
    machines: tuple[Machine, ...] = OLD,
    workers: Pool = WORKERS,
    free: str = "",
    releasing: str = "",
    dead: str = "",
    problem: Problem = BROKEN,
    misfit: str = "",
    cp_misfit: str = "",
    waiting: tuple[Claim, ...] = (),
    waivers: tuple[str, ...] = (),
    cp: tuple[Machine, ...] = OLD_CP,
    unknown: str = "",
) -> list[Outcome]:
    """Evaluate the workers. Each machine with a host runs on one of its own name."""
    hosts = [Host("Server", m.name, HostState.TAKEN, m.name) for m in (*cp, *machines) if m.has_host]
    hosts += [Host("Server", name, HostState.FREE) for name in free.split()]
    hosts += [Host("Server", name, HostState.RELEASING) for name in releasing.split()]
    hosts = [replace(host, power=problem) if host.name in dead.split() else host for host in hosts]
    misfits = {str(workers): misfit, str(CP): cp_misfit}
    templates = {name: Template(dict.fromkeys(each.split(), BROKEN), unknown) for name, each in misfits.items()}
    seen = snapshot(*cp, *machines, pools=(CP, workers))
    return list(host_outcomes(seen, workers, Inventory(tuple(hosts), waiting, templates), waivers))


def unmet(**world: object) -> list[str]:
    return [f"{each.status} {each.rule}/{each.name}" for each in evaluate(**world)]


def wants(hosts: str, name: str = "rival", machine: str = "") -> Claim:
    return Claim(name, frozenset(hosts.split()), machine)


def test_every_host_of_the_old_machines_is_checked() -> None:
    assert unmet() == []
    assert unmet(dead="w-3 cp-1", misfit="w-2") == ["failed host-match/w-2", "failed host-power/w-3"]
    assert unmet(machines=(*OLD[:2], machine("w-3")), dead="w-3") == []


def test_a_machine_of_an_old_set_is_checked_before_it_reports_being_outdated() -> None:
    workers = replace(WORKERS, sets=(MachineSet("old", "uid-old", 1, 3, outdated=True),))
    machines = (*OLD[:2], machine("w-3", machine_set="uid-old"))
    assert unmet(machines=machines, workers=workers, dead="w-3") == ["failed host-power/w-3"]


def test_an_outcome_names_host_machine_cause_and_fix() -> None:
    (found,) = evaluate(dead="w-3")
    assert (found.pool, found.name, found.machine) == (str(WORKERS), "w-3", "w-3")
    assert [word for word in ("Server w-3", BROKEN.cause, BROKEN.fix) if word not in found.text] == []


def test_each_lost_host_needs_its_own_spare() -> None:
    assert unmet(misfit="w-1 w-2", free="a") == ["failed host-match/w-1", "failed host-match/w-2"]
    assert unmet(misfit="w-1 w-2", free="a b") == []
    assert unmet(misfit="w-1", dead="w-1", free="a") == []


@pytest.mark.parametrize("world", [{"dead": "w-1 a"}, {"dead": "w-1", "misfit": "a"}])
def test_an_unusable_host_is_no_spare(world: dict[str, str]) -> None:
    assert unmet(free="a", **world) == ["failed host-power/w-1"]


def test_a_spare_that_is_being_cleaned_is_unknown() -> None:
    assert unmet(dead="w-1", releasing="a") == ["unknown host-power/w-1"]


def test_no_spare_helps_if_the_deletion_would_hang() -> None:
    assert unmet(dead="w-1", free="a", problem=replace(BROKEN, blocks_deletion=True)) == ["failed host-power/w-1"]


def test_pools_do_not_share_a_spare() -> None:
    assert unmet(dead="w-1 cp-1", free="a") == ["failed host-power/w-1"]
    assert unmet(dead="w-1 cp-1", free="a b") == []
    assert unmet(dead="w-1 cp-1", free="a", cp_misfit="a") == []
    assert unmet(dead="w-1 cp-1", free="a b", misfit="a") == ["failed host-power/w-1"], "the control plane may take b"


def test_a_waived_host_needs_no_spare_and_is_still_reported() -> None:
    assert unmet(dead="w-1 w-2", free="a", waivers=("host-power/w-1",)) == ["failed host-power/w-1"]


def test_scaling_changes_the_number_of_spares() -> None:
    assert unmet(dead="w-1", workers=replace(WORKERS, replicas=2)) == []
    assert unmet(dead="w-1", workers=replace(WORKERS, replicas=4), free="a") == ["failed host-power/w-1"]


def test_a_waiting_machine_contends_for_the_hosts_that_it_could_take() -> None:
    assert unmet(waiting=(wants("w-2 cp-1"),)) == ["failed host-contention/w-2"]
    assert unmet(waiting=(wants("cp-1"),)) == []


def test_a_free_host_for_either_machine_ends_the_contention() -> None:
    assert unmet(waiting=(wants("w-1 w-2"),), free="a") == []
    assert unmet(waiting=(wants("w-1 a"),), free="a", misfit="a") == []
    two = wants("w-1 w-2"), wants("w-1 w-2", "second")
    assert unmet(waiting=two, free="a") == ["failed host-contention/w-1", "failed host-contention/w-2"]


def test_a_waiting_machine_takes_the_spare() -> None:
    assert unmet(waiting=(wants("a"),), free="a", dead="w-1") == ["failed host-power/w-1"]


def test_an_unfilled_replica_of_another_pool_contends() -> None:
    assert unmet(cp=OLD_CP[1:], cp_misfit="w-1 w-2") == ["failed host-contention/w-3"]
    assert unmet(cp=OLD_CP[1:], releasing="cp-1") == []


def test_a_waiting_machine_of_a_finished_pool_contends() -> None:
    cp = (*OLD_CP, starting("x-1", has_host=False, pool="other"))
    assert unmet(cp=cp, waiting=(wants("w-1", machine="x-1"),)) == ["failed host-contention/w-1"]


@pytest.mark.parametrize(
    "world",
    [
        {"machines": (deleting("w-1"), *OLD[1:])},
        {"machines": OLD[1:], "releasing": "w-1"},
        {"machines": (NEWCOMER, *OLD[1:]), "releasing": "w-1", "waiting": (wants("w-1 w-2 w-3 a", machine="w-4"),)},
    ],
    ids=["draining", "no successor yet", "successor waits"],
)
def test_the_own_replacement_in_progress_holds_nothing(world: dict[str, object]) -> None:
    assert unmet(**world) == []
    assert unmet(**world, dead="w-3", free="a") == []
    assert unmet(**world, dead="w-3") == ["failed host-power/w-3"]


def test_a_revert_ignores_the_successor_that_got_no_host() -> None:
    stuck = replace(NEWCOMER, outdated=("template",))
    assert unmet(machines=(stuck, *OLD[1:]), free="w-1", waiting=(wants("", machine="w-4"),)) == []


def test_an_update_in_place_frees_no_host() -> None:
    assert unmet(machines=(old("w-1", updating="running"), *OLD[1:]), dead="w-1") == []
    moving = replace(WORKERS, sets=(MachineSet("old", "uid-old", 1, 3, outdated=True, moves=True),))
    assert unmet(machines=tuple(replace(m, machine_set="uid-old") for m in OLD), workers=moving, dead="w-1") == []


def test_an_unidentified_host_is_unknown_despite_a_spare() -> None:
    assert unmet(machines=(old("w-1", has_host=False), *OLD[1:]), free="a") == ["unknown host-match/w-1"]


def test_a_waiver_for_an_unknown_match_leaves_the_power_rule() -> None:
    world = {"unknown": "the class has no status", "dead": "w-1", "free": "a"}
    assert unmet(**world) == [f"unknown host-match/{WORKERS.name}"]
    assert "failed host-power/w-1" in unmet(**world | {"free": ""}, waivers=("host-match",))

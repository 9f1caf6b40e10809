"""Tests of the precondition that predicts whether each replacement Machine of a pool will get a bare-metal host."""

from dataclasses import replace
from unittest.mock import patch

import pytest

from guards.core.gate.preconditions.host_supply import host_outcomes
from guards.core.gate.preconditions.hosts import Host, HostClaim, HostProblem, HostState, Inventory, TemplateMatch
from guards.core.model import Machine, MachineSet, Pool
from guards.core.outcomes import PreconditionOutcome, ProbeResults
from guards.core.poll import Poll
from guards.parameters import Scope
from guards.shared.messages.sentences import format_with_remedies
from guards.shared.preconditions import Probe
from tests.support.core.builders import deleting, machine, old, pool, snapshot, starting
from tests.support.gate.polls import cases, make_poll, with_snapshot
from tests.support.gate.preconditions import permitted

CP, WORKERS = pool(Scope.CONTROL_PLANE), pool(Scope.WORKERS)
OLD_CP, OLD = (old("cp-1"), old("cp-2"), old("cp-3")), (old("w-1"), old("w-2"), old("w-3"))
BROKEN = HostProblem("is broken", "repair it")
NEWCOMER = starting("w-4", has_host=False)


def evaluate(
    *,
    machines: tuple[Machine, ...] = OLD,
    workers: Pool = WORKERS,
    free: str = "",
    releasing: str = "",
    dead: str = "",
    problem: HostProblem = BROKEN,
    misfit: str = "",
    cp_misfit: str = "",
    waiting: tuple[HostClaim, ...] = (),
    waivers: tuple[str, ...] = (),
    cp: tuple[Machine, ...] = OLD_CP,
    unknown: str = "",
) -> list[PreconditionOutcome]:
    """Return the host precondition's outcomes for the worker pool.

    Each Machine that has a host runs on a host of the same name.
    """
    hosts = [Host("Server", m.name, HostState.TAKEN, m.name) for m in (*cp, *machines) if m.has_host]
    hosts += [Host("Server", name, HostState.FREE) for name in free.split()]
    hosts += [Host("Server", name, HostState.RELEASING) for name in releasing.split()]
    hosts = [replace(host, power_problem=problem) if host.name in dead.split() else host for host in hosts]
    misfits = {str(workers): misfit, str(CP): cp_misfit}
    templates = {name: TemplateMatch(dict.fromkeys(each.split(), BROKEN), unknown) for name, each in misfits.items()}
    seen = snapshot(*cp, *machines, pools=(CP, workers))
    return list(host_outcomes(seen, workers, Inventory(tuple(hosts), waiting, templates), waivers))


def unmet(**world: object) -> list[str]:
    return [f"{each.status} {each.rule}/{each.object_name}" for each in evaluate(**world)]


def wants(hosts: str, name: str = "rival", machine: str = "") -> HostClaim:
    return HostClaim(name, frozenset(hosts.split()), machine)


def test_precondition_fails_if_a_host_to_be_reused_has_a_power_fault_or_does_not_match_the_template() -> None:
    assert unmet() == []
    assert unmet(dead="w-3 cp-1", misfit="w-2") == ["failed host-match/w-2", "failed host-power/w-3"]
    assert unmet(machines=(*OLD[:2], machine("w-3")), dead="w-3") == []


def test_host_power_precondition_also_checks_the_machines_of_an_outdated_machine_set() -> None:
    workers = replace(WORKERS, machine_sets=(MachineSet("old", "uid-old", 1, 3, is_outdated=True),))
    machines = (*OLD[:2], machine("w-3", machine_set_uid="uid-old"))
    assert unmet(machines=machines, workers=workers, dead="w-3") == ["failed host-power/w-3"]


def test_failed_host_check_names_the_host_the_machine_the_cause_and_the_fix() -> None:
    (found,) = evaluate(dead="w-3")
    assert (found.pool_reference, found.object_name, found.machine_name) == (str(WORKERS), "w-3", "w-3")
    assert [
        word
        for word in ("Server w-3", BROKEN.cause, BROKEN.fix)
        if word not in format_with_remedies(found.message, found.remedies)
    ] == []


def test_each_machine_whose_host_cannot_be_reused_needs_its_own_spare_host() -> None:
    assert unmet(misfit="w-1 w-2", free="a") == ["failed host-match/w-1", "failed host-match/w-2"]
    assert unmet(misfit="w-1 w-2", free="a b") == []
    assert unmet(misfit="w-1", dead="w-1", free="a") == []


@pytest.mark.parametrize("world", [{"dead": "w-1 a"}, {"dead": "w-1", "misfit": "a"}])
def test_free_host_with_a_power_fault_or_template_mismatch_does_not_count_as_a_spare(world: dict[str, str]) -> None:
    assert unmet(free="a", **world) == ["failed host-power/w-1"]


def test_host_availability_is_unknown_if_the_only_spare_host_is_still_being_cleaned() -> None:
    assert unmet(dead="w-1", releasing="a") == ["unknown host-power/w-1"]


def test_host_power_fault_that_blocks_deletion_fails_the_precondition_even_with_a_spare_host() -> None:
    assert unmet(dead="w-1", free="a", problem=replace(BROKEN, blocks_deletion=True)) == ["failed host-power/w-1"]


def test_one_spare_host_is_not_counted_for_two_pools() -> None:
    assert unmet(dead="w-1 cp-1", free="a") == ["failed host-power/w-1"]
    assert unmet(dead="w-1 cp-1", free="a b") == []
    assert unmet(dead="w-1 cp-1", free="a", cp_misfit="a") == []
    assert unmet(dead="w-1 cp-1", free="a b", misfit="a") == ["failed host-power/w-1"], "the control plane may take b"


def test_faulty_host_needs_no_spare_if_the_user_has_waived_its_fault() -> None:
    assert unmet(dead="w-1 w-2", free="a", waivers=("host-power/w-1",)) == ["failed host-power/w-1"]


def test_scaling_a_pool_changes_the_number_of_spare_hosts_that_it_needs() -> None:
    assert unmet(dead="w-1", workers=replace(WORKERS, replicas=2)) == []
    assert unmet(dead="w-1", workers=replace(WORKERS, replicas=4), free="a") == ["failed host-power/w-1"]


def test_precondition_fails_if_another_pending_machine_could_take_the_host_that_a_replacement_needs() -> None:
    assert unmet(waiting=(wants("w-2 cp-1"),)) == ["failed host-contention/w-2"]
    assert unmet(waiting=(wants("cp-1"),)) == []


def test_precondition_passes_if_a_spare_host_lets_two_competing_machines_each_get_a_host() -> None:
    assert unmet(waiting=(wants("w-1 w-2"),), free="a") == []
    assert unmet(waiting=(wants("w-1 a"),), free="a", misfit="a") == []
    two = wants("w-1 w-2"), wants("w-1 w-2", "second")
    assert unmet(waiting=two, free="a") == ["failed host-contention/w-1", "failed host-contention/w-2"]


def test_free_host_that_another_pending_machine_could_take_does_not_count_as_a_spare() -> None:
    assert unmet(waiting=(wants("a"),), free="a", dead="w-1") == ["failed host-power/w-1"]


def test_missing_machine_of_another_pool_competes_for_the_free_hosts() -> None:
    assert unmet(cp=OLD_CP[1:], cp_misfit="w-1 w-2") == ["failed host-contention/w-3"]
    assert unmet(cp=OLD_CP[1:], releasing="cp-1") == []


def test_precondition_fails_if_a_machine_of_another_pool_is_waiting_for_a_host_that_this_pool_needs() -> None:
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
def test_replacement_in_progress_is_not_mistaken_for_a_shortage_of_hosts(
    world: dict[str, object],
) -> None:
    assert unmet(**world) == []
    assert unmet(**world, dead="w-3", free="a") == []
    assert unmet(**world, dead="w-3") == ["failed host-power/w-3"]


def test_host_precondition_passes_although_an_outdated_machine_is_still_waiting_for_a_host() -> None:
    stuck = replace(NEWCOMER, outdated_reasons=("template",))
    assert unmet(machines=(stuck, *OLD[1:]), free="w-1", waiting=(wants("", machine="w-4"),)) == []


def test_host_of_a_machine_that_is_updated_in_place_is_not_checked() -> None:
    assert unmet(machines=(old("w-1", in_place_update_message="running"), *OLD[1:]), dead="w-1") == []
    moving = replace(
        WORKERS, machine_sets=(MachineSet("old", "uid-old", 1, 3, is_outdated=True, updates_in_place=True),)
    )
    assert unmet(machines=tuple(replace(m, machine_set_uid="uid-old") for m in OLD), workers=moving, dead="w-1") == []


def test_host_precondition_result_is_unknown_if_a_machines_host_cannot_be_identified() -> None:
    assert unmet(machines=(old("w-1", has_host=False), *OLD[1:]), free="a") == ["unknown host-match/w-1"]


def test_host_power_precondition_still_fails_when_the_host_match_precondition_is_waived() -> None:
    world = {"unknown": "the class has no status", "dead": "w-1", "free": "a"}
    assert unmet(**world) == [f"unknown host-match/{WORKERS.name}"]
    assert "failed host-power/w-1" in unmet(**world | {"free": ""}, waivers=("host-match",))


@pytest.mark.parametrize(("releasing_count", "status"), [(0, "failed"), (50, "unknown")])
def test_shortage_report_does_not_compare_every_pair_of_hosts(releasing_count: int, status: str) -> None:
    names = [f"w-{number}" for number in range(50)]
    machines = tuple(old(name) for name in names)
    workers = replace(WORKERS, replicas=len(names))
    releasing = " ".join(f"spare-{number}" for number in range(releasing_count))

    with patch.object(Host, "__eq__", autospec=True, side_effect=Host.__eq__) as compare:
        outcomes = unmet(machines=machines, workers=workers, dead=" ".join(names), releasing=releasing)

    assert set(outcomes) == {f"{status} host-power/{name}" for name in names}
    assert compare.call_count <= len(names)


def test_extra_machine_of_another_pool_competes_for_the_freed_hosts_that_it_fits() -> None:
    cp = (*OLD_CP, starting("cp-4", has_host=False))
    assert unmet(cp=cp, cp_misfit="w-1 w-2", waiting=(wants("w-3", machine="cp-4"),)) == ["failed host-contention/w-3"]
    assert unmet(cp=cp, cp_misfit="w-1 w-2 w-3", waiting=(wants("cp-1", machine="cp-4"),)) == []


def test_extra_machine_does_not_compete_with_its_own_pool() -> None:
    assert unmet(machines=(*OLD, NEWCOMER), waiting=(wants("w-1 w-2 w-3", machine="w-4"),)) == []


SURGED = "old old old new+hostless"
"""A pool whose rollout began with a surge."""
CP_HOSTS, W_HOSTS, X_HOSTS = (
    [f"failed host-contention/{name}-{number}" for number in (1, 2, 3)] for name in ("cp", "w", "x")
)


def after_a_surge(*spares: Host, misfits: dict[str, str] | None = None, **description) -> Poll:
    """Return a poll with the host precondition's results for all pools. By default, `w` has an extra Machine.

    Every Machine without a host has a claim. `misfits` maps a pool to the hosts that do not fit it.
    """
    poll = make_poll(**{"cp": "old old old", "w": SURGED, "preconditions": "hosts"} | description)
    seen = poll.snapshot
    hosts = (*(Host("Server", m.name, HostState.TAKEN, m.name) for m in seen.machines if m.has_host), *spares)
    unfit = {each.name: (misfits or {}).get(each.name, "").split() for each in seen.pools}
    usable = frozenset(host.name for host in hosts if host.power_problem is None)
    claims = tuple(HostClaim(m.name, usable - set(unfit[m.pool]), m.name) for m in seen.machines if not m.has_host)
    templates = {str(each): TemplateMatch(dict.fromkeys(unfit[each.name], BROKEN)) for each in seen.pools}
    inventory, waivers = Inventory(hosts, claims, templates), poll.parameters.waive
    outcomes = tuple(outcome for each in seen.pools for outcome in host_outcomes(seen, each, inventory, waivers))
    return with_snapshot(poll, probe_results=ProbeResults(poll.now, {Probe.HOSTS: outcomes}))


A, B = Host("Server", "a", HostState.FREE), Host("Server", "b", HostState.FREE)


@pytest.mark.parametrize(
    ("spares", "world", "expected"),
    **cases({
        "the control plane": ((), {}, CP_HOSTS),
        "another MachineDeployment": ((), {"cp": "new new new", "x": "old old old"}, X_HOSTS),
        "only the hosts that are freed": ((), {"cp": "new old new"}, CP_HOSTS[1:2]),
        "each pool has an extra Machine": ((), {"cp": SURGED}, CP_HOSTS + W_HOSTS),
        "it is outdated, and still waits": ((), {"w": "old old old old+hostless"}, CP_HOSTS),
        "it already has a host": ((), {"w": "old old old new+nodeless"}, []),
        "it is deleting": ((), {"w": f"{SURGED}+deleting"}, []),
        "one of two is deleting": ((), {"w": f"{SURGED}+deleting new+hostless"}, CP_HOSTS),
        "a free host": ((A,), {}, []),
        "a free host that fits only the extra Machine": ((A,), {"misfits": {"cp": "a"}}, []),
        "a free host that fits neither pool": ((A,), {"misfits": {"cp": "a", "w": "a"}}, CP_HOSTS),
        "a free host that cannot be powered on": ((replace(A, power_problem=BROKEN),), {}, CP_HOSTS),
        "one free host for two": ((A,), {"w": f"{SURGED} new+hostless"}, CP_HOSTS),
        "two free hosts for two": ((A, B), {"w": f"{SURGED} new+hostless"}, []),
    }),
)  # fmt: skip
def test_extra_worker_competes_with_other_pools_while_it_has_no_host_to_take(spares, world, expected) -> None:
    outcomes = after_a_surge(*spares, **world).snapshot.probe_results.outcomes_by_probe[Probe.HOSTS]
    assert [f"{each.status} {each.rule}/{each.object_name}" for each in outcomes] == expected


@pytest.mark.parametrize(
    ("waiver", "expected"),
    [("", []), ("host-match", []), ("host-contention/w-*", []), ("host-contention/cp-*", ["cp-1"]),
     ("host-contention", ["cp-1"])],
)  # fmt: skip
def test_extra_worker_holds_the_control_plane_unless_the_contention_is_waived(waiver, expected) -> None:
    assert permitted(after_a_surge(waive=waiver)) == expected

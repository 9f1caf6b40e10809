"""Tests of rollouts that only look complete: the last machine, missing conditions and mid-run replica changes."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.model import Machine, Snapshot
from guards.core.verdict import Decision, Verdict
from guards.exits import Exit
from guards.parameters import SCOPES, Scope
from guards.shared.values import Ready
from tests.guards.core.rollout.test_preflight import ask
from tests.support.core.builders import (
    CP,
    NOON,
    WORKERS,
    after,
    deleting,
    down,
    machine,
    old,
    parameters,
    pool,
    snapshot,
    starting,
)
from tests.support.core.looks import last, rules, watch
from tests.support.core.outages import NAMES, Step, make_poll

UNREAD = {"has_only_legacy_conditions": True, "ready_status": Ready.UNKNOWN, "ready_reason": ""}
UNMET = {"unmet_condition_messages": ("StorageSettled is False: 3 volumes rebuild",)}
STEM = {CP: "cp", WORKERS: "w"}


# preflight during the last replacement of a rollout


def last_third(scope: Scope) -> dict[str, tuple[int, tuple[Machine, ...]]]:
    """Return (budget, machines) for each stage of a rollout's last replacement.

    The control plane has no cases with a budget of two, because a three-member etcd cannot lose two.
    """
    stem = STEM[scope]
    one, two, three = (machine(f"{stem}-{n}") for n in (1, 2, 3))
    leaving = replace(deleting(f"{stem}-1"), outdated_reasons=())
    of_two = {"two-gone-of-two": (2, (three,)), "one-gone-one-deleting-of-two": (2, (leaving, two))}
    return {
        "deleting": (1, (leaving, two, three)),
        "deleting-its-old-template": (1, (deleting(f"{stem}-1"), two, three)),
        "deleting-and-still-ready": (1, (replace(leaving, ready_status=Ready.TRUE), two, three)),
        "gone": (1, (two, three)),
        "created": (1, (starting(f"{stem}-4", after(-60)), two, three)),
        "updating": (1, (replace(one, in_place_update_message="pending hook"), two, three)),
        **(of_two if scope is WORKERS else {}),
    }


@pytest.mark.parametrize(("scope", "case"), [(scope, case) for scope in SCOPES for case in last_third(scope)])
def test_preflight_does_not_treat_a_rollout_as_complete_while_its_last_machine_is_being_replaced(
    scope: Scope, case: str
) -> None:
    limit, machines = last_third(scope)[case]
    ending = ask(snapshot(*machines), maxConcurrentUnavailable=str(limit))
    assert (ending.decision, ending.exit) == (Decision.ROLL, Exit.DONE), ending.sentence


@pytest.mark.parametrize("scope", SCOPES)
def test_preflight_does_not_start_a_run_if_an_up_to_date_pool_has_two_unavailable_machines(scope: Scope) -> None:
    stem = STEM[scope]
    leaving = replace(deleting(f"{stem}-1"), outdated_reasons=())
    for machines in (
        (leaving, down(f"{stem}-2"), machine(f"{stem}-3")),
        (down(f"{stem}-2"), machine(f"{stem}-3")),
        (machine(f"{stem}-3"),),
        (leaving, replace(deleting(f"{stem}-2"), outdated_reasons=()), machine(f"{stem}-3")),
    ):
        ending = ask(snapshot(*machines))
        assert ending.decision in (Decision.SCALING, Decision.UNHEALTHY, Decision.REFUSED), ending.sentence


DOUBTS = {
    "unread": (machine("w-1", **UNREAD), {}),
    "unmet": (machine("w-1", **UNMET), {}),
    "updating": (machine("w-1", in_place_update_message="pending hook"), {}),
    "not-available-yet": (machine("w-1", available_status=Ready.FALSE), {"min_ready_duration": timedelta(minutes=10)}),
    "availability-unknown": (machine("w-1", available_status=Ready.UNKNOWN), {}),
    "template-not-granted": (
        machine("w-1"),
        {"unknown_state_reasons": ("MetalMachines of infrastructure.x are not granted",)},
    ),
    "an-old-set": (machine("w-1"), {"unfinished_reasons": ("MachineSet x still has 1 replica",)}),
    "stale": (machine("w-1", is_status_stale=True), {}),
}


@pytest.mark.parametrize("case", DOUBTS)
def test_rollout_is_never_reported_as_complete_while_a_machine_or_pool_state_is_uncertain(case: str) -> None:
    one, changes = DOUBTS[case]
    seen = snapshot(one, machine("w-2"), machine("w-3"), pools=(pool(CP), pool(WORKERS, **changes)))
    assert ask(seen).decision not in (Decision.CONVERGED, Decision.SCALING)
    looks = [replace(seen, taken_at=after(s)) for s in (0, 10, 20, 30, 45, 59)]
    assert Exit.DONE not in [verdict.exit for verdict in watch(looks, parameters(), WORKERS)]


def test_preflight_lets_the_run_proceed_if_it_cannot_tell_whether_a_pool_is_up_to_date() -> None:
    """If a resource kind is forbidden or unknown, preflight decides `roll`; it never reports `converged` or exits with
    code 77.
    """
    for scope in SCOPES:
        unsure = replace(pool(scope), unknown_state_reasons=("MetalMachines are not granted",))
        other = pool(WORKERS if scope is CP else CP)
        assert ask(snapshot(pools=(unsure, other))).decision is Decision.ROLL


# done


def test_success_is_reported_only_after_relisting_every_resource_kind() -> None:
    looks = [replace(snapshot(at=after(s)), is_full_read=False) for s in (0, 10, 20, 30, 40, 50)]
    verdicts = watch(looks, parameters(), CP)
    assert {v.exit for v in verdicts} == {None}
    assert verdicts[-1].needs_relist
    assert last([*looks, snapshot(at=after(60))], parameters(), CP).exit is Exit.DONE


def test_step_keeps_running_if_a_fresh_list_shows_an_outdated_machine_that_the_cache_missed() -> None:
    looks = [replace(snapshot(at=after(s)), is_full_read=False) for s in (0, 10, 20, 30, 40)]
    outdated = snapshot(old("cp-1"), machine("cp-2"), machine("cp-3"), at=after(50))
    assert last([*looks, outdated], parameters(), CP).exit is None


@pytest.mark.parametrize("quiet", [30, 60, 89])
def test_run_waits_ninety_seconds_after_an_in_place_update_before_completing(quiet: int) -> None:
    before = snapshot(machine("cp-1", in_place_update_message="pending hook"), machine("cp-2"), machine("cp-3"))
    looks = [before, *(snapshot(at=after(1 + s)) for s in (0, quiet // 2, quiet))]
    assert {v.exit for v in watch(looks, parameters(), CP)} == {None}
    more = [snapshot(at=after(1 + s)) for s in (90, 95, 100)]
    assert Exit.DONE in [v.exit for v in watch([*looks, *more], parameters(), CP)]


def waiting(second: float, minutes: int) -> Snapshot:
    """Return a snapshot whose last worker became Ready at noon and is Available only after minReadySeconds."""
    late = Ready.TRUE if second >= 60 * minutes else Ready.FALSE
    one = machine("w-3", ready_since=NOON, available_status=late)
    pools = (pool(CP), pool(WORKERS, min_ready_duration=timedelta(minutes=minutes)))
    return snapshot(machine("w-1"), machine("w-2"), one, pools=pools, at=after(second))


@pytest.mark.thorough
def test_waiting_for_min_ready_seconds_does_not_time_out() -> None:
    wanted = parameters(workersTimeout="10m")
    verdicts = watch([waiting(s, 30) for s in range(0, 1_800, 60)], wanted, WORKERS)
    assert {v.exit for v in verdicts} == {None}
    through = [*(waiting(s, 30) for s in range(0, 1_800, 60)), *(waiting(s, 30) for s in (1_800, 1_815, 1_830, 1_831))]
    assert last(through, wanted, WORKERS).exit is Exit.DONE


@pytest.mark.thorough
def test_run_times_out_if_a_machine_never_becomes_available() -> None:
    wanted = parameters(workersTimeout="10m")

    def never(second: float) -> Snapshot:
        return replace(waiting(0, 30), taken_at=after(second))

    verdicts = watch([never(s) for s in range(0, 7_200, 60)], wanted, WORKERS)
    assert verdicts[-1].exit is Exit.TIMED_OUT
    assert 39 <= len(verdicts) - 1 <= 41, "minReadySeconds and the timeout after it"


# in mid-run


@pytest.mark.parametrize("scope", SCOPES)
@pytest.mark.parametrize("replicas", [4, 5])
def test_changing_replicas_during_a_rollout_fails_the_run_but_does_not_suggest_pausing(
    scope: Scope, replicas: int
) -> None:
    changed = replace(pool(scope, generation=2), replicas=replicas)
    other = pool(WORKERS if scope is CP else CP)
    rolling = old(f"{STEM[scope]}-1"), machine(f"{STEM[scope]}-2"), machine(f"{STEM[scope]}-3")
    looks = [snapshot(*rolling), snapshot(*rolling, pools=(changed, other), at=after(10))]
    verdict = last(looks, parameters(), scope)
    assert verdict.exit is Exit.REFUSED
    assert f"from 3 to {replicas}" in verdict.message
    assert "submit" in verdict.message, "how to go on"
    assert not verdict.pause_commands


@pytest.mark.parametrize("scope", SCOPES)
def test_machines_added_by_a_scale_up_do_not_violate_the_budget(scope: Scope) -> None:
    """The poll that sees the replica change also sees two new machines, beside the one being replaced."""
    stem, other = STEM[scope], pool(WORKERS if scope is CP else CP)
    rolling = deleting(f"{stem}-1"), machine(f"{stem}-2"), machine(f"{stem}-3")
    new = [starting(f"{stem}-{n}", after(9)) for n in (4, 5, 6)]

    def ends(*machines: Machine, replicas: int) -> Verdict:
        changed = replace(pool(scope, generation=2), replicas=replicas)
        looks = [snapshot(*rolling), snapshot(*rolling, *machines, pools=(changed, other), at=after(10))]
        return last(looks, parameters(), scope)

    assert not ends(*new[:2], replicas=5).pause_commands
    assert "[G2]" in ends(*new, replicas=5).message, "one more than the change asks for"
    assert "[G2]" in ends(*new[:2], replicas=4).message


def test_machines_removed_by_a_scale_down_do_not_violate_the_budget() -> None:
    fewer = replace(pool(WORKERS, generation=2), replicas=3)
    five = [old(f"w-{n}") for n in range(1, 6)]

    def ends(*going: str) -> Verdict:
        rest = [deleting(m.name) if m.name in going else m for m in five]
        looks = [
            snapshot(*five, pools=(pool(CP), pool(WORKERS, replicas=5))),
            snapshot(*rest, pools=(pool(CP), fewer), at=after(10)),
        ]
        return last(looks, parameters(), WORKERS)

    assert not ends("w-1", "w-2", "w-3").pause_commands
    assert "[G1]" in ends("w-1", "w-2", "w-3", "w-4").message


def test_run_fails_if_a_pool_is_scaled_while_too_many_of_its_machines_are_down() -> None:
    changed = replace(pool(WORKERS, generation=2), replicas=4)
    ill = snapshot(down("w-1"), down("w-2"), old("w-3"), pools=(pool(CP), changed), at=after(10))
    verdict = last([snapshot(old("w-1"), old("w-2"), old("w-3")), ill], parameters(), WORKERS)
    assert verdict.exit is Exit.REFUSED
    assert verdict.pause_commands


# after an upgrade of Cluster API


def unread(second: float, *names: str, **more: dict[str, object]) -> Snapshot:
    return make_poll(second, **{name.replace("-", "_"): UNREAD for name in names}, **more)


@pytest.mark.parametrize("names", [NAMES, ("cp-2", "cp-3"), ("w-1",)], ids=len)
@pytest.mark.parametrize("before", [True, False], ids=["seen-before", "first-look"])
def test_run_times_out_if_machine_conditions_stay_unreadable_for_ten_minutes(
    names: tuple[str, ...], before: bool
) -> None:
    run = Step().see(*([make_poll(0)] if before else []), *(unread(s, *names) for s in (10, 100, 300, 609)))
    assert set(run.exits) == {None}, run.last.message
    assert "G4" in rules(run.last)
    assert run.see(unread(610, *names)).last.exit is Exit.TIMED_OUT


def test_two_deletions_violate_the_budget_even_with_unreadable_conditions() -> None:
    gone = {**UNREAD, "deleting_since": NOON}
    run = Step(scope=WORKERS).see(make_poll(0), make_poll(10, w_1=gone, w_2=gone, w_3=UNREAD))
    assert run.last.exit is Exit.REFUSED


def test_machine_without_any_status_condition_counts_against_the_unavailability_budget() -> None:
    run = Step(scope=WORKERS).see(make_poll(0))
    bare = {"ready_status": Ready.UNKNOWN, "ready_reason": "", "ready_since": None, "node_name": "", "uid": "uid-new"}
    run.see(unread(10, *NAMES[:3], w_2=bare, w_3={**bare, "uid": "uid-newer"}))
    assert run.last.exit is Exit.REFUSED


def test_run_does_not_fail_if_machine_conditions_are_unreadable_for_a_few_minutes() -> None:
    run = Step().see(
        make_poll(0),
        unread(10, *NAMES),
        unread(300, *NAMES[2:]),
        make_poll(400),
        make_poll(430),
        make_poll(461),
        make_poll(700),
    )
    assert set(run.exits) == {None}


# conditions that the run requires


@pytest.mark.parametrize("why", [UNMET, {"in_place_update_message": "pending hook"}], ids=["unmet", "updating"])
@pytest.mark.parametrize("scope", SCOPES)
def test_ready_machine_counts_as_unavailable_if_it_is_updating_or_lacks_a_required_condition(
    scope: Scope, why: dict[str, object]
) -> None:
    stem = STEM[scope]
    two = (machine(f"{stem}-1", **why), machine(f"{stem}-2", **why), old(f"{stem}-3"))
    beside = (machine(f"{stem}-1", **why), deleting(f"{stem}-2"), old(f"{stem}-3"))
    for machines in (two, beside):
        looks = [snapshot(*machines, at=after(s)) for s in (0, 15, 30)]
        verdict = last(looks, parameters(handoverGrace="0s"), scope)
        assert verdict.exit is Exit.REFUSED
        assert rules(verdict) & {"G2", "G5"}


@pytest.mark.parametrize("scope", SCOPES)
def test_run_keeps_waiting_while_one_machine_lacks_a_required_condition(scope: Scope) -> None:
    stem = STEM[scope]
    machines = (machine(f"{stem}-1", **UNMET), machine(f"{stem}-2"), machine(f"{stem}-3"))
    verdict = last([snapshot(*machines, at=after(s)) for s in (0, 15, 30, 60)], parameters(), scope)
    assert verdict.exit is None
    assert "StorageSettled" in verdict.message


def test_run_lists_all_objects_again_before_it_fails_because_a_pool_has_too_many_machines() -> None:
    """The MachineDeployment watch may be stale, so the desired replicas may have increased."""
    new = [starting(f"w-{number}", after(9)) for number in (4, 5)]
    seen = snapshot(*(machine(f"w-{n}") for n in (1, 2, 3)), *new, at=after(10))
    first = last([snapshot(old("w-1")), replace(seen, is_full_read=False)], parameters(), WORKERS)
    assert first.exit is None
    assert first.needs_relist is True
    assert first.max_poll_interval == timedelta(0)
    assert last([snapshot(old("w-1")), replace(seen, is_full_read=True)], parameters(), WORKERS).exit is Exit.REFUSED


def test_workers_step_ignores_an_outdated_control_plane_only_in_a_workers_only_run() -> None:
    done = [snapshot(at=after(second)) for second in (0, 20, 40)]
    assert last(done, parameters(), WORKERS).exit is Exit.DONE
    rolling = (old("cp-1"), machine("cp-2"), machine("cp-3"))
    again = [snapshot(*rolling, at=after(second)) for second in (0, 20, 40)]
    assert last(again, parameters(), WORKERS).exit is None
    assert last(again, parameters(scope="workers"), WORKERS).exit is Exit.DONE

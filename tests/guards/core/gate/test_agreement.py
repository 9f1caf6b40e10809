"""The holds are stricter than the second check, so it must accept whatever they allow in a randomly drawn poll.

An objection would fail a sound run as a bug. The polls include states that few simulated rollouts pass through.
"""

from collections.abc import Iterator
from dataclasses import replace
from random import Random

import pytest

from guards.core.gate.machines.accounting import outstanding_permits
from guards.core.gate.plan import permits_to_grant, plan
from guards.core.gate.replacements.records import current_records
from guards.core.gate.transitions import grant_permits
from guards.core.invariants.check import Violation, find_permit_violations
from guards.core.invariants.removals import names_to_wipe
from guards.core.poll import Poll
from guards.parameters import Scope
from guards.shared.admission import ScaleDownGatedPools
from tests.support.core.builders import after
from tests.support.gate.polls import (
    NEW,
    OLD,
    SOAK,
    STATES,
    machine_set,
    make_poll,
    override,
    permit,
    record,
    with_gate,
    with_machine,
)
from tests.support.gate.second_check import with_objection

DAY = 86_400
ODD = sorted(STATES.keys() - {"old", "new", "v1.34", "v1.9"}) + ["just-ready", "unavailable"] * 3
GUARDS = ["", SOAK, '{"workers/x": {"soak": "10m"}}', '{"": {"soak": "1h"}}']
OVERRIDES = [
    *[[]] * 8,
    [override("MachineDeployment", "x")],
    [override("Machine", "cp-1")],
    [override("MachineSet", "x-old", generation=1, min_replicas=1)],
    [override("MachineSet", "x-new", generation=1, min_replicas=1)],
]


def strict(poll: Poll) -> Poll:
    return with_gate(poll, replace(poll.snapshot.gate, held_pools=ScaleDownGatedPools.parse("*")))


def draw_machines(random: Random, ages: list[str]) -> str:
    machines = []
    odd, marked = random.choice([(0.15, 0.1), (0.15, 0.1), (0.4, 0.4)])
    for _ in range(random.choice([2, 3, 3, 3, 3, 3, 4, 5])):
        states = [random.choice(ages)]
        states += [random.choice(ODD)] * (random.random() < odd)
        states += ["marked"] * (random.random() < marked)
        machines.append("+".join(states))
    return " ".join(machines)


def draw_workers(random: Random, name: str) -> dict:
    machines = draw_machines(random, random.choice([["old"], ["old", "new"], ["new"]]))
    living = [each for each in machines.split() if "deleting" not in each and "orphaned" not in each]
    old = sum("old" in each for each in living)
    lowered = max(old + random.choice([0, 0, 0, 0, -1, 1]), 0)
    outdated = machine_set(f"{name}-old", lowered, updates_in_place=random.random() < 0.15)
    pool = {
        "machine_sets": (outdated, machine_set(f"{name}-new", len(living) - old)),
        "replicas": len(machines.split()) + random.choice([0, 0, 0, 0, -1, -1, -2, 1]),
        "deletion_order": random.choice(["", "Oldest", "Newest"]),
    }
    return {name: machines, f"{name}_pool": pool}


def draw(seed: int) -> Poll:
    random = Random(seed)
    control_plane = random.choice(["new new new", draw_machines(random, [random.choice(["old", "old+v1.34", "new"])])])
    stored = []
    for pool in random.sample(["cp", "w", "x"], random.choice([0, 0, 1, 1, 2])):
        successor = random.choice(["", f"{pool}-1", f"{pool}-2"])
        stored.append(record(pool, successor, successor_was_ready=random.random() < 0.7))
    permits = []
    for each in random.sample([("cp-2", None), ("w-old", 2), ("x-old", 2), ("w-new", 2)], random.choice([0, 0, 1])):
        earlier = permit(*each, revoked=random.choice([None, 10, 77, 100]))
        permits.append(random.choice([earlier, replace(earlier, uid="uid-before-a-restore")]))
    poll = make_poll(
        cp=control_plane, **draw_workers(random, "w"), **draw_workers(random, "x"), records=stored, permits=permits,
        overrides=random.choice(OVERRIDES), canary=random.choice(GUARDS),
        maxConcurrentUnavailable=random.choice([1, 1, 2, 3]),
        budgetScope=random.choice(["scope", "cluster"]), repair=random.random() < 0.1,
        repairMachines=random.choice(["", "", "w-1", "w-1,w-2", "cp-1"]),
    )  # fmt: skip
    if random.random() < 0.5:
        poll = strict(poll)
    days = random.choice([0, 0, 300, 375, 400])  # at about a year, Cluster API's order by age ends in rounding
    machines = tuple(replace(m, created_at=after(-DAY * (days + random.randint(1, 9)))) for m in poll.snapshot.machines)
    return replace(poll, snapshot=replace(poll.snapshot, machines=machines))


def second_opinions(poll: Poll) -> Iterator[list[Violation]]:
    """Yield the check's result for each new permit that the holds allow, with the status that would be written."""
    allowed = permits_to_grant(poll, Scope.WORKERS)
    gate = replace(poll.snapshot.gate, permits=grant_permits(poll, allowed))
    gate = replace(gate, records=current_records(with_gate(poll, gate)))
    for each in gate.permits:
        if each.revoked_at is None and each in allowed and each not in outstanding_permits(poll.snapshot):
            yield find_permit_violations(poll.snapshot, poll.parameters, gate, each)


@pytest.mark.thorough
@pytest.mark.parametrize("count", [500, pytest.param(50_000, marks=pytest.mark.deep)])
def test_second_check_accepts_every_permit_that_the_holds_allow(count: int) -> None:
    results = [(seed, found) for seed in range(count) for found in second_opinions(draw(seed))]
    assert len(results) > count / 10
    assert [(seed, found) for seed, found in results if found] == []


@pytest.mark.thorough
@pytest.mark.parametrize("count", [300, pytest.param(20_000, marks=pytest.mark.deep)])
def test_waits_protect_the_volumes_of_every_machine_that_the_second_check_protects(count: int) -> None:
    results = []
    for seed in range(count):
        poll = draw(seed)
        failing = Random(seed).choice(poll.snapshot.machines)  # a health check can fail a machine that is Ready
        poll = with_machine(poll, failing.name, has_failed_health_condition=True) if seed % 3 == 0 else poll
        for pool_plan in plan(poll):
            for removal in pool_plan.allowed_removals:
                for name in names_to_wipe(poll.snapshot, pool_plan.pool, removal.permit):
                    held = [with_objection(poll, holder) for holder in (name, pool_plan.pool.name)]
                    results.append((seed, any(removal.permit in permits_to_grant(p, Scope.WORKERS) for p in held)))
    assert len(results) > count / 20
    assert [seed for seed, is_still_allowed in results if is_still_allowed] == []


def allowed_names(poll: Poll) -> list[str]:
    assert not any(second_opinions(poll))
    return [each.name for each in permits_to_grant(poll, Scope.WORKERS)]


@pytest.mark.parametrize(("revoked", "expected"), [(1, []), (79, []), (80, ["cp-1"])])
def test_workers_permit_holds_the_control_plane_during_its_grace_even_after_a_revert(revoked, expected) -> None:
    poll = make_poll(cp=OLD, w=NEW, permits=[permit("w-new", 2, revoked=revoked)], canary=SOAK)
    assert allowed_names(poll) == expected


def test_unguarded_removal_does_not_push_a_guarded_one_of_the_same_poll_over_the_limit() -> None:
    surplus, canary = "new new new new", '{"workers/w": {"soak": "1h"}}'
    poll = make_poll(cp=OLD, w=surplus, x=surplus, canary=canary, maxConcurrentUnavailable=2)
    assert allowed_names(strict(poll)) == ["cp-1", "w-new"]


@pytest.mark.parametrize("other", ["off", "unmet"])
def test_scale_down_does_not_take_a_worker_that_has_just_become_ready_beside_one_that_is_down(other: str) -> None:
    poll = make_poll(cp=OLD, w=f"new new new+unavailable+marked new+{other}")
    assert allowed_names(strict(poll)) == ["cp-1"]


@pytest.mark.parametrize(("revoked", "expected"), [(1, []), (79, []), (80, ["w-old"])])
def test_retry_waits_for_the_permit_of_a_surplus_control_plane_machine(revoked, expected) -> None:
    retry = {"w": "old+marked old old", "records": [record("w", "w-1")], "repairMachines": "w-1"}
    poll = make_poll(cp="new new new new", permits=[permit("cp-1", revoked=revoked)], **retry)
    assert allowed_names(poll) == expected


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [("hostless", "just-ready", ["cp-1", "w-new"]), ("just-ready", "hostless", ["cp-1"])],
)
def test_scale_down_takes_annotated_workers_by_name(first, second, expected) -> None:
    poll = make_poll(cp=OLD, w=f"new+{first}+marked new+{second}+marked new new")
    assert allowed_names(strict(poll)) == expected


def test_empty_worker_goes_before_an_annotated_surplus_one_beside_an_open_replacement() -> None:
    soaking = {"cp": "new+just-ready new new", "records": [record("cp", "cp-1")], "canary": '{"": {"soak": "1h"}}'}
    poll = make_poll(w="new+hostless+marked new+marked new new old", **soaking)
    assert allowed_names(strict(poll)) == ["w-new"]


@pytest.mark.parametrize(("days", "expected"), [(100, []), (380, ["w-old"])])
@pytest.mark.parametrize("order", ["Oldest", "Newest"])
def test_retry_goes_by_name_among_workers_of_more_than_a_year(order, days, expected) -> None:
    retry = {"records": [record("w", "w-1")], "repairMachines": "w-1", "canary": SOAK}
    poll = make_poll(w=OLD, w_pool={"deletion_order": order}, **retry)
    for minutes, name in enumerate(["w-2", "w-1", "w-3"]):
        poll = with_machine(poll, name, created_at=after(-DAY * days - 60 * minutes))
    assert allowed_names(poll) == expected

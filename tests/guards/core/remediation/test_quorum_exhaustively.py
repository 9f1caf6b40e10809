"""Tests of the quorum rules for one to five machines and up to two stale members, against a vote-counting oracle.

The oracle is written from the Q rules alone. Whatever it forbids must be forbidden, and whatever it proves safe must be
allowed.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import combinations_with_replacement, product

import pytest

from guards.core.evidence import EtcdMemberInfo, EtcdView, FailedQuery
from guards.core.gate.machines.quorum import find_quorum_risks
from tests.guards.core.remediation.etcd_lists import NOBODY, machines, url

ACTS = ("reboot", "delete")

pytestmark = pytest.mark.thorough

STATES = ("healthy", "silent", "absent", "learner", "unstarted")
"""The possible states of a machine's own etcd member."""
NOWHERE = 90


@dataclass(frozen=True)
class Row:
    """One member as etcd lists it, with its true state. `run_by` is its machine's number, or None if it is stale."""

    id: int
    name: int
    at: int
    run_by: int | None
    votes: bool
    started: bool
    alive: bool


World = tuple[tuple[str, ...], tuple[Row, ...]]


def own_rows(states: tuple[str, ...]) -> Iterator[Row]:
    for n, state in enumerate(states):
        if state != "absent":
            alive, started = state in ("healthy", "learner"), state != "unstarted"
            yield Row(100 + n, n, n, n, votes=state not in ("learner", "unstarted"), started=started, alive=alive)


def stale_rows(size: int, most: int) -> Iterator[tuple[Row, ...]]:
    """Yield each combination of up to `most` stale etcd members.

    Each has some machine's name, and either that machine's address or an unused one. Their IDs sort before and after
    those of the real members.
    """
    kinds = list(product(range(size), ("there", "nowhere")))
    for count in range(most + 1):
        for chosen in combinations_with_replacement(kinds, count):
            yield tuple(
                Row(
                    (1, 900)[k],
                    name,
                    name if where == "there" else NOWHERE,
                    None,
                    votes=True,
                    started=True,
                    alive=False,
                )
                for k, (name, where) in enumerate(chosen)
            )


def worlds(size: int) -> Iterator[World]:
    """Yield every combination of machine states and stale members, ignoring the order of the peers.

    That order is irrelevant without stale members and matters little with them. With five machines, two stale members
    are combined with at most one unhealthy peer.
    """
    for target in STATES:
        for others in combinations_with_replacement(STATES, size - 1):
            states = (target, *others)
            ill = sum(state != "healthy" for state in others)
            for more in stale_rows(size, 2 if size < 5 or ill < 2 else 1):
                yield states, (*own_rows(states), *more)


# the oracle


def majority(voters: int) -> int:
    return voters // 2 + 1


def survives(rows: tuple[Row, ...], act: str) -> bool:
    """Return whether etcd keeps quorum when the first machine stops and, for a delete, its member is removed."""
    voters = [row for row in rows if row.votes]
    alive = sum(row.alive and row.run_by != 0 for row in voters)
    left = sum(row.run_by != 0 for row in voters)
    return alive >= majority(len(voters)) and (act == "reboot" or alive >= majority(left))


def provable(states: tuple[str, ...], rows: tuple[Row, ...]) -> bool:
    """Return whether the peers' responses prove the whole state: all are healthy and every member is accounted for."""
    if len(states) < 2 or any(state != "healthy" for state in states[1:]):
        return False
    if not all(row.started and row.votes for row in rows):
        return False
    owners = [row.name for row in rows if row.name == row.at]
    if len(owners) != len(rows) or len(set(owners)) != len(owners):
        return False
    return len(rows) >= (3 if 0 in owners else 2)


# the product


def views(size: int, states: tuple[str, ...], rows: tuple[Row, ...]) -> dict[str, EtcdView | FailedQuery]:
    members = tuple(
        EtcdMemberInfo(row.id, f"node-{row.name}" if row.started else "", not row.votes, (url(row.at),))
        for row in sorted(rows, key=lambda row: row.id)
    )
    leader = next((row.id for row in rows if row.alive and row.votes and row.run_by != 0), 0)
    return {
        f"uid-cp-{n}": EtcdView(100 + n, leader, states[n] == "learner", (), (), members)
        if states[n] in ("healthy", "learner")
        else NOBODY
        for n in range(size)
    }


@pytest.mark.parametrize("size", [1, 2, 3, pytest.param(4, marks=pytest.mark.deep), 5])
def test_quorum_rules_agree_with_an_independent_count_of_etcd_votes_in_every_case(size: int) -> None:
    cps = machines(size)
    unsafe, timid, allowed = [], [], set()
    for states, rows in worlds(size):
        told = views(size, states, rows)
        may = not find_quorum_risks(cps[0], cps[1:], told)
        for act in ACTS:
            good = provable(states, rows) and survives(rows, act)
            if may and not good:
                unsafe.append((act, states, rows))
            if good and not may:
                timid.append((act, states, rows))
            if may:
                allowed.add((act, states[0], len(rows)))
    assert unsafe[:3] == []
    assert timid[:3] == []
    assert allowed == provable_ones(size)


def provable_ones(size: int) -> set[tuple[str, str, int]]:
    """Return the (action, etcd state of the stuck machine, member count) combinations for which remediation must be
    allowed.

    All peers vote, and the stuck machine's member is healthy, unresponsive or absent. If it is absent and a stale
    member has the machine's name and address, that member counts as the machine's own.
    """
    if size < 3:
        return set()
    targets = {"healthy": size, "silent": size, "absent": size - 1}
    found = {(act, target, count) for act in ACTS for target, count in targets.items()}
    return found | {(act, "absent", size) for act in ACTS}

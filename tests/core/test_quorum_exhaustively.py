"""Every control plane of one to five machines, with up to two stale members, against a judge that counts votes.

The judge is written from the Q-rules alone. What it forbids must be forbidden; what it can prove must be allowed.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import combinations_with_replacement, product

import pytest

from guards.core.evidence import EtcdView, Member, Unanswered
from guards.core.remediation.quorum import why_not_lose
from tests.core.etcd_lists import NOBODY, machines, url

ACTS = ("reboot", "delete")

pytestmark = pytest.mark.thorough

STATES = ("healthy", "silent", "absent", "learner", "unstarted")
"""What a machine's own member may be."""
NOWHERE = 90


@dataclass(frozen=True)
class Row:
    """One member as etcd lists it, and the truth about it: which machine runs it, None = nobody any more."""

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
    """None to `most`, under the names of any machines, at their addresses or at nobody's; first and last in order."""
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
    """The order of the other machines means nothing without stale members, and little with them.

    Of five machines, two stale members come with at most one other machine that is not healthy.
    """
    for target in STATES:
        for others in combinations_with_replacement(STATES, size - 1):
            states = (target, *others)
            ill = sum(state != "healthy" for state in others)
            for more in stale_rows(size, 2 if size < 5 or ill < 2 else 1):
                yield states, (*own_rows(states), *more)


# the judge


def majority(voters: int) -> int:
    return voters // 2 + 1


def survives(rows: tuple[Row, ...], act: str) -> bool:
    """Play it: the first machine goes, and with a delete its members are removed."""
    voters = [row for row in rows if row.votes]
    alive = sum(row.alive and row.run_by != 0 for row in voters)
    left = sum(row.run_by != 0 for row in voters)
    return alive >= majority(len(voters)) and (act == "reboot" or alive >= majority(left))


def provable(states: tuple[str, ...], rows: tuple[Row, ...]) -> bool:
    """Whether the other machines' answers show all of it: nobody silent, no doubt about any member."""
    if len(states) < 2 or any(state != "healthy" for state in states[1:]):
        return False
    if not all(row.started and row.votes for row in rows):
        return False
    owners = [row.name for row in rows if row.name == row.at]
    if len(owners) != len(rows) or len(set(owners)) != len(owners):
        return False
    return len(rows) >= (3 if 0 in owners else 2)


# the product


def views(size: int, states: tuple[str, ...], rows: tuple[Row, ...]) -> dict[str, EtcdView | Unanswered]:
    members = tuple(
        Member(row.id, f"node-{row.name}" if row.started else "", not row.votes, (url(row.at),))
        for row in sorted(rows, key=lambda row: row.id)
    )
    leader = next((row.id for row in rows if row.alive and row.votes and row.run_by != 0), 0)
    return {
        f"uid-cp-{n}": EtcdView(100 + n, leader, states[n] == "learner", (), (), members)
        if states[n] in ("healthy", "learner")
        else NOBODY
        for n in range(size)
    }


@pytest.mark.parametrize("size", range(1, 6))
def test_nothing_is_allowed_that_the_count_of_votes_forbids_and_all_that_it_proves_is(size: int) -> None:
    cps = machines(size)
    unsafe, timid, allowed = [], [], set()
    for states, rows in worlds(size):
        told = views(size, states, rows)
        may = not why_not_lose(cps[0], cps[1:], told)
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
    """(act, the target's own member, members in all): what must be possible, in words.

    All others vote, and the target's member answers, is silent, or has left. Where it has left and a stale one stands
    at its place, that is its member.
    """
    if size < 3:
        return set()
    targets = {"healthy": size, "silent": size, "absent": size - 1}
    found = {(act, target, count) for act in ACTS for target, count in targets.items()}
    return found | {(act, "absent", size) for act in ACTS}

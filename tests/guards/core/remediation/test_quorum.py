"""Tests of the etcd quorum rules that forbid remediation, against an independent vote count and for
each etcd anomaly.
"""

from dataclasses import replace
from itertools import combinations_with_replacement, product

import pytest

from guards.core.evidence import EtcdMemberInfo, EtcdView, FailedQuery, NoAnswerReason, is_same_host
from guards.core.gate.machines.quorum import find_quorum_risks, is_etcd_member
from guards.core.model import Machine
from tests.support.core.builders import machine

STATES = ("healthy", "silent", "learner", "absent")
NOBODY = FailedQuery(NoAnswerReason.UNREACHABLE, "10.0.0.9: no answer")


def machines(count: int) -> list[Machine]:
    return [machine(f"cp-{n}", node_name=f"node-{n}", addresses=(f"10.0.0.{n}",)) for n in range(count)]


def peer(number: int) -> tuple[str, ...]:
    return (f"https://10.0.0.{number}:2380",)


def etcd(cps: list[Machine], states: tuple[str, ...]) -> dict[str, EtcdView | FailedQuery]:
    """Return each machine's etcd view for these states: one shared member list that omits absent machines."""
    members = tuple(
        EtcdMemberInfo(100 + n, cps[n].node_name, state == "learner", peer(n))
        for n, state in enumerate(states)
        if state != "absent"
    )
    leader = next(
        (m.id for m, s in zip(members, [s for s in states if s != "absent"], strict=True) if s == "healthy"), 0
    )
    told: dict[str, EtcdView | FailedQuery] = {}
    for number, state in enumerate(states):
        view = EtcdView(100 + number, leader, state == "learner", (), (), members)
        told[cps[number].uid] = NOBODY if state in ("silent", "absent") else view
    return told


def survives(states: tuple[str, ...], *, deleted: bool) -> bool:
    """Return whether etcd keeps quorum when the first machine is lost; False if the votes cannot be counted."""
    target, others = states[0], states[1:]
    if "learner" in states or any(state != "healthy" for state in others):
        return False  # another machine is not a healthy voter and must be fixed first
    votes = len(others) + (target != "absent")
    alive = len(others)
    while_away = votes >= 2 and 2 * alive > votes
    after_removal = alive >= 1 and 2 * alive > len(others)
    return while_away and (after_removal or not deleted)


def judged(states: tuple[str, ...]) -> bool:
    cps = machines(len(states))
    return not find_quorum_risks(cps[0], cps[1:], etcd(cps, states))


MULTISETS = [(target, *others) for target in STATES for others in combinations_with_replacement(STATES, 6)]
"""Every combination of etcd states for seven machines, ignoring the order of the six peers, because all orders would
take seconds.
"""


@pytest.mark.thorough
@pytest.mark.parametrize("deleted", [False, True], ids=["reboot", "delete"])
@pytest.mark.parametrize("size", [1, 2, 3, 4, 5, pytest.param(6, marks=pytest.mark.deep), 7])
def test_quorum_rules_agree_with_an_independent_count_of_etcd_votes_for_one_to_seven_machines(
    size: int, deleted: bool
) -> None:
    """Covers every etcd state of every machine.

    The machine to remediate is always the first, since its position is irrelevant.
    """
    cases = list(product(STATES, repeat=size)) if size < 7 else MULTISETS
    wrong = [states for states in cases if judged(states) != survives(states, deleted=deleted)]
    assert wrong == []
    assert any(judged(states) for states in cases) == (size >= 3)


SAFE: tuple[str, ...] = ("silent", "healthy", "healthy")


def doubts(*, node: str = "node-0", **view: object) -> set[str]:
    """Return the rules that forbid deleting the first of three machines, after altering the second one's etcd view."""
    cps = machines(3)
    told = etcd(cps, SAFE)
    seen = told[cps[1].uid]
    assert isinstance(seen, EtcdView)
    told[cps[1].uid] = replace(seen, **view)  # type: ignore[arg-type]
    target = replace(cps[0], node_name=node)
    return {finding.rule for finding in find_quorum_risks(target, cps[1:], told)}


def members(*names: str) -> tuple[EtcdMemberInfo, ...]:
    return tuple(EtcdMemberInfo(100 + number, name, False, peer(number)) for number, name in enumerate(names))


def test_unresponsive_machine_with_two_healthy_etcd_peers_is_safe_to_remediate() -> None:
    assert doubts() == set()


@pytest.mark.parametrize(
    ("rule", "view"),
    [
        ("Q-alarm", {"alarms": ("NOSPACE of member 101",)}),
        ("Q-alarm", {"errors": ("etcdserver: no leader",)}),
        ("Q-leader", {"leader_id": 0}),
        ("Q-leader", {"leader_id": 999}),
        ("Q-leader", {"leader_id": 100}),
        (
            "Q-learner",
            {"is_learner": True, "members": (*members("node-0", "node-1"), EtcdMemberInfo(102, "", False, peer(2)))},
        ),
        ("Q-lists", {"members": members("node-0", "node-1")}),
        ("Q-member", {"member_id": 999}),
        ("Q-unmatched", {"member_id": 100}),
        ("Q-unmatched", {"member_id": 102}),
    ],
)
def test_remediation_is_forbidden_if_one_etcd_member_reports_an_alarm_or_an_inconsistent_status(
    rule: str, view: dict[str, object]
) -> None:
    assert rule in doubts(**view)


def test_leader_that_is_not_a_member_forbids_remediation() -> None:
    cps = machines(3)
    told = {uid: replace(view, leader_id=999) for uid, view in etcd(cps, SAFE).items() if isinstance(view, EtcdView)}
    assert {finding.rule for finding in find_quorum_risks(cps[0], cps[1:], told)} == {"Q-leader"}


def test_machine_without_a_node_is_not_remediated_if_an_unidentified_etcd_member_could_be_its_own() -> None:
    assert doubts(node="") == {"Q-unmatched"}
    cps = machines(3)
    told = etcd(cps, ("absent", "healthy", "healthy"))
    assert find_quorum_risks(replace(cps[0], node_name=""), cps[1:], told) == []


def test_stale_member_without_a_machine_forbids_remediation() -> None:
    """The provider will force-remove a member without a machine, which is an additional, uncounted loss."""
    cps = machines(3)
    stale = members("node-0", "node-1", "node-2", "node-9")
    told: dict[str, EtcdView | FailedQuery] = {
        cps[n].uid: EtcdView(100 + n, 101, is_learner=False, errors=(), alarms=(), members=stale) for n in (1, 2)
    }
    assert {finding.rule for finding in find_quorum_risks(cps[0], cps[1:], told)} == {"Q-unmatched"}
    assert is_etcd_member(cps[0], cps[1:], told) is None


@pytest.mark.parametrize(
    ("node", "hostname", "same"),
    [
        ("a", "A", True),
        ("a.lan", "a", True),
        ("a.lan", "a.wan", False),
        ("", "", False),
        ("a", "", False),
        ("ab", "a", False),
        ("a.", "a", True),
        ("a.lan.", "a.lan", True),
        ("lan.a", "a", False),
        ("", ".lan", False),
    ],
)
def test_host_names_match_ignoring_case_and_an_omitted_domain(node: str, hostname: str, same: bool) -> None:
    assert is_same_host(node, hostname) is is_same_host(hostname, node) is same

"""Tests that each refusal to remediate for etcd quorum reasons names the rule, the machine, the member and the observed
state.
"""

import pytest

from guards.core.evidence import EtcdMemberInfo
from guards.core.gate.machines.quorum import find_quorum_risks
from tests.guards.core.remediation.etcd_lists import DARK, Told, healthy, machines, own, stale, url
from tests.support.messages import says

CASES: dict[str, tuple[Told, str, tuple[str, ...]]] = {
    "nobody to ask": (Told(machines(1), healthy(1)), "Q-others", ("cp-0",)),
    "two voters": (Told(machines(2), healthy(2)), "Q-voters", ("2 voting members", "cp-0")),
    "one voter beside one that left": (Told(machines(2), healthy(2, without=[0])), "Q-voters", ("1 voting", "cp-0")),
    "silent": (Told(machines(3), healthy(3), frozenset({2})), "Q-silent", ("cp-2", "10.0.0.9: no answer")),
    "another leader": (Told(machines(3), healthy(3), DARK, {2: {"leader_id": 100}}), "Q-leader", ("cp-1", "cp-2")),
    "no leader": (
        Told(machines(3), healthy(3), DARK, {1: {"leader_id": 0}, 2: {"leader_id": 0}}),
        "Q-leader",
        ("cp-1",),
    ),
    "another list": (
        Told(machines(3), healthy(3), DARK, {2: {"members": (own(1), own(2))}}),
        "Q-lists",
        ("cp-1", "cp-2"),
    ),
    "not in its own list": (Told(machines(3), healthy(3), DARK, {2: {"member_id": 9}}), "Q-member", ("cp-2",)),
    "learner": (Told(machines(3), (own(0, learner=True), own(1), own(2))), "Q-learner", ("cp-1", "node-0")),
    "unstarted": (Told(machines(3), (own(0, started=False), own(1), own(2))), "Q-learner", ("cp-1", hex(100))),
    "alarm": (Told(machines(3), healthy(3), DARK, {1: {"alarms": ("NOSPACE",)}}), "Q-alarm", ("cp-1", "NOSPACE")),
    "stale member": (
        Told(machines(3), healthy(3, stale("node-9", url(90))), DARK),
        "Q-unmatched",
        ("node-0 (64)", "node-9 (1f4)", "cp-0"),
    ),
    "another name": (
        Told(machines(3), (own(0), own(1, name="node-9"), own(2))),
        "Q-unmatched",
        ("node-9 (65)", "cp-1", "(node-1)"),
    ),
    "another address": (
        Told(machines(3), (own(0), own(1, at=url(90)), own(2))),
        "Q-unmatched",
        ("node-1 (65)", f"at {url(90)}, and cp-1 at 10.0.0.2"),
    ),
    "another machine's address": (
        Told(machines(3), (own(0), own(1, at=url(2)), own(2))),
        "Q-unmatched",
        ("node-1 (65)", f"{url(2)}, which is cp-2's, and cp-1 at 10.0.0.2"),
    ),
    "also at another machine's address": (
        Told(machines(3), (own(0), EtcdMemberInfo(101, "node-1", False, (url(1), url(2))), own(2))),
        "Q-unmatched",
        (f"{url(1)}, {url(2)}, which is cp-2's",),
    ),
    "at no address": (
        Told(machines(3), (own(0), EtcdMemberInfo(101, "node-1", False, ()), own(2))),
        "Q-unmatched",
        ("no peer URL",),
    ),
}


@pytest.mark.parametrize(("told", "rule", "words"), CASES.values(), ids=CASES)
def test_refusal_to_remediate_names_the_machine_and_the_etcd_state_that_put_quorum_at_risk(
    told: Told, rule: str, words: tuple[str, ...]
) -> None:
    found = find_quorum_risks(told.cps[0], told.cps[1:], told.views())
    assert {each.rule for each in found} == {rule}
    for word in words:
        assert any(word in each.text for each in found), (word, found)


def test_refusal_to_remediate_names_the_etcd_peer_that_was_not_queried() -> None:
    told = Told(machines(3), healthy(3))
    views = {uid: view for uid, view in told.views().items() if uid != "uid-cp-2"}
    (found,) = find_quorum_risks(told.cps[0], told.cps[1:], views)
    assert says(found, "[Q-silent]", "cp-2", "not queried")

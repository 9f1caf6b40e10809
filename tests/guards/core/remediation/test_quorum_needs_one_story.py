"""Tests that remediation requires all etcd peers to report the same members, the same leader and no errors."""

import pytest

from guards.core.evidence import EtcdMemberInfo
from tests.guards.core.remediation.etcd_lists import DARK, Told, healthy, machines, own, rules, stale, url


@pytest.mark.parametrize("number", [1, 2])
def test_remediation_is_forbidden_if_one_etcd_member_reports_a_different_member_list(number: int) -> None:
    """The differing peer may be the last one queried: no single member list is trusted for the others."""
    seen: dict[str, tuple[EtcdMemberInfo, ...]] = {
        "one more": healthy(3, stale("node-9", url(90))),
        "one less": healthy(3, without=[0]),
        "another id": (EtcdMemberInfo(777, "node-0", False, (url(0),)), own(1), own(2)),
        "a learner": (own(0, learner=True), own(1), own(2)),
        "an unstarted one": (own(0, started=False), own(1), own(2)),
        "another name": (own(0, name="node-9"), own(1), own(2)),
        "another address": (own(0, at=url(90)), own(1), own(2)),
        "nothing": (),
    }
    for what, members in seen.items():
        told = Told(machines(3), healthy(3), DARK, {number: {"members": members}})
        assert rules(told), what


@pytest.mark.parametrize("number", [1, 2])
@pytest.mark.parametrize(
    "view",
    [
        {"leader_id": 0},
        {"leader_id": 102},
        {"leader_id": 999},
        {"alarms": ("NOSPACE of member 64",)},
        {"alarms": ("CORRUPT of member 64",)},
        {"errors": ("etcdserver: no leader",)},
        {"member_id": 100},
        {"member_id": 999},
        {"is_learner": True},
    ],
    ids=str,
)
def test_remediation_is_forbidden_if_another_etcd_member_is_not_a_healthy_voter(
    number: int, view: dict[str, object]
) -> None:
    """Member 101 is the leader; one peer reports another leader or none, or is unhealthy."""
    assert rules(Told(machines(3), healthy(3), DARK, {number: view}))


def test_etcd_leader_may_be_remediated_when_all_peers_are_healthy_voters() -> None:
    """Remediating the etcd leader causes a leader election, which is expected and accepted."""
    told = Told(machines(3), healthy(3), DARK, {1: {"leader_id": 100}, 2: {"leader_id": 100}})
    assert rules(told) == set()

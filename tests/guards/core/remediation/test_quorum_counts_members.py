"""Tests that quorum is counted over etcd's members, and that a stale or unmatched member forbids remediation."""

from dataclasses import replace

import pytest

from guards.core.evidence import EtcdMemberInfo, TalosAnswer
from guards.core.gate.machines.quorum import is_etcd_member
from guards.core.model import Machine
from tests.guards.core.remediation.etcd_lists import DARK, Told, address, healthy, machines, own, rules, stale, url
from tests.support.core.builders import NOON


def test_one_of_three_healthy_etcd_members_may_be_remediated() -> None:
    assert rules(Told(machines(3), healthy(3), DARK)) == set()
    assert rules(Told(machines(3), healthy(3))) == set()


STALE = {
    "under-a-living-name": stale("node-1", url(90)),
    "under-a-living-name-at-its-own-address": stale("node-1", url(1)),
    "under-a-living-name-at-anothers-address": stale("node-1", url(2)),
    "under-a-living-name-at-the-targets-address": stale("node-1", url(0)),
    "under-the-targets-name": stale("node-0", url(90)),
    "under-the-targets-name-at-its-own-address": stale("node-0", url(0)),
    "under-nobodys-name": stale("node-7", url(90)),
    "under-nobodys-name-at-a-living-address": stale("node-7", url(1)),
    "under-nobodys-name-at-the-targets-address": stale("node-7", url(0)),
    "under-a-living-name-in-capitals": stale("NODE-1", url(90)),
    "under-a-living-name-with-a-domain": stale("node-1.lan", url(90)),
    "before-all-others": stale("node-1", url(90), number=1),
}


@pytest.mark.parametrize("size", [3, 4, 5])
@pytest.mark.parametrize("member", STALE.values(), ids=STALE)
def test_stale_etcd_member_forbids_remediation(member: EtcdMemberInfo, size: int) -> None:
    assert "Q-unmatched" in rules(Told(machines(size), healthy(size, member), DARK))


@pytest.mark.parametrize("member", STALE.values(), ids=STALE)
def test_stale_etcd_member_forbids_remediation_even_if_the_stuck_machine_has_already_left_etcd(
    member: EtcdMemberInfo,
) -> None:
    """The exception is a stale member with the stuck machine's name and address, which looks the same as that machine's
    own member.
    """
    told = Told(machines(4), healthy(4, member, without=[0]))
    if member is STALE["under-the-targets-name-at-its-own-address"]:
        assert rules(told) == set()
        assert is_etcd_member(told.cps[0], told.cps[1:], told.views()) is True
    else:
        assert "Q-unmatched" in rules(told)
        assert is_etcd_member(told.cps[0], told.cps[1:], told.views()) is not False


def test_remediation_is_forbidden_if_another_control_plane_machine_is_not_an_etcd_member() -> None:
    assert rules(Told(machines(4), healthy(4, without=[2]), DARK))
    assert rules(Told(machines(4), healthy(4, without=[0, 2])))


@pytest.mark.parametrize("target", ["member", "left"])
@pytest.mark.parametrize(
    "odd",
    [own(3, learner=True), own(3, started=False), own(3, started=False, learner=True)],
    ids=["learner", "unstarted", "unstarted-learner"],
)
def test_remediation_is_forbidden_if_another_etcd_member_is_a_learner_or_has_not_started(
    odd: EtcdMemberInfo, target: str
) -> None:
    told = Told(machines(4), healthy(3, odd, without=[0] if target == "left" else []), DARK)
    assert "Q-learner" in rules(told)


@pytest.mark.parametrize("size", [3, 5])
@pytest.mark.parametrize(
    "odd", [own(0, learner=True), own(0, started=False)], ids=["learner", "unstarted"]
)  # fmt: skip
def test_machine_is_not_remediated_if_its_etcd_member_is_a_learner_or_has_not_started(
    odd: EtcdMemberInfo, size: int
) -> None:
    assert "Q-learner" in rules(Told(machines(size), (odd, *healthy(size, without=[0])), DARK))


# names and addresses


def named(one: Machine, **names: object) -> Machine:
    return replace(one, **{"node_name": "", **names})  # type: ignore[arg-type]


def answer(hostname: str) -> TalosAnswer:
    booted = int(NOON.timestamp()) - 7200
    return TalosAnswer(
        "10.0.0.9", hostname, "v1.12.4", booted, NOON - NOON.fromtimestamp(booted, NOON.tzinfo), "running"
    )


NAMES: dict[str, tuple[dict[str, object], str | None]] = {
    "node": ({"node_name": "etcd-name"}, None),
    "node-with-a-domain": ({"node_name": "etcd-name.lan"}, None),
    "hostname-address": ({"hostnames": ("etcd-name",)}, None),
    "hostname-address-beside-another-node-name": ({"node_name": "ip-10-0-0-7", "hostnames": ("x", "etcd-name")}, None),
    "talos-host-name": ({}, "etcd-name"),
    "talos-host-name-beside-another-node-name": ({"node_name": "ip-10-0-0-7"}, "etcd-name"),
}


@pytest.mark.parametrize("number", [0, 1], ids=["target", "neighbour"])
@pytest.mark.parametrize("case", NAMES)
def test_etcd_member_is_matched_to_its_machine_by_node_name_hostname_address_or_talos_host_name(
    case: str, number: int
) -> None:
    names, host = NAMES[case]
    cps = machines(3)
    cps[number] = named(cps[number], **names)
    members = tuple(own(n, name="etcd-name") if n == number else own(n) for n in range(3))
    answers = {cps[number].uid: answer(host)} if host else {}
    assert rules(Told(cps, members, DARK), answers) == set()
    elsewhere = tuple(own(n, name="etcd-name", at=url(90)) if n == number else own(n) for n in range(3))
    assert "Q-unmatched" in rules(Told(cps, elsewhere, DARK), answers), "the address is not the machine's"


@pytest.mark.parametrize("number", [0, 1], ids=["target", "neighbour"])
def test_remediation_is_forbidden_if_a_control_plane_machine_has_no_host_name(number: int) -> None:
    cps = machines(3)
    cps[number] = named(cps[number])
    assert "Q-unmatched" in rules(Told(cps, healthy(3), DARK))


def test_remediation_is_forbidden_if_two_control_plane_machines_have_the_same_node_name() -> None:
    for first, second in ((0, 1), (1, 0), (1, 2), (2, 1)):
        for name in (f"node-{second}", f"node-{second}.lan", f"NODE-{second}"):
            cps = machines(3)
            cps[first] = replace(cps[first], node_name=name)
            assert "Q-unmatched" in rules(Told(cps, healthy(3), DARK)), (first, second, name)


@pytest.mark.parametrize("other", [0, 2], ids=["target", "neighbour"])
def test_remediation_is_forbidden_if_two_etcd_members_and_their_nodes_share_one_name(other: int) -> None:
    """Only their addresses distinguish the two machines and the two etcd members, which is not enough to match them
    safely.
    """
    cps = machines(3)
    cps[other] = replace(cps[other], node_name="node-1")
    members = tuple(own(n, name="node-1" if n == other else None) for n in range(3))
    assert "Q-unmatched" in rules(Told(cps, members, DARK))


@pytest.mark.parametrize("number", [0, 1, 2])
def test_remediation_is_forbidden_if_an_etcd_peer_url_does_not_match_the_machines_address(number: int) -> None:
    for at in {url(n) for n in (0, 1, 2, 90)} - {url(number)}:
        members = tuple(own(n, at=at if n == number else "") for n in range(3))
        assert "Q-unmatched" in rules(Told(machines(3), members, DARK)), at


def test_remediation_is_forbidden_if_the_addresses_of_two_etcd_members_are_swapped() -> None:
    assert "Q-unmatched" in rules(Told(machines(3), (own(0), own(1, at=url(2)), own(2, at=url(1))), DARK))


@pytest.mark.parametrize(
    ("addresses", "at"),
    [
        ((address(90), address(0)), url(0)),
        (("fd00::7", address(0)), "https://[fd00::7]:2380"),
        (("fd00:0:0:0::7",), "https://[fd00::7]:2380"),
        (("node-0.example.org", address(0)), url(0)),
    ],
    ids=["second-address", "ipv6", "ipv6-spelled-out", "beside-a-name"],
)
def test_etcd_member_matches_its_machine_if_its_peer_url_has_any_of_the_machines_addresses(
    addresses: tuple[str, ...], at: str
) -> None:
    cps = machines(3)
    cps[0] = replace(cps[0], addresses=addresses)
    assert rules(Told(cps, (own(0, at=at), own(1), own(2)), DARK)) == set()


# the member that is gone


@pytest.mark.parametrize(("size", "allowed"), [(2, False), (3, True), (4, True), (5, True)])
def test_machine_that_is_no_longer_an_etcd_member_may_be_remediated_if_two_healthy_voters_remain(
    size: int, allowed: bool
) -> None:
    told = Told(machines(size), healthy(size, without=[0]))
    assert (rules(told) == set()) is allowed
    assert is_etcd_member(told.cps[0], told.cps[1:], told.views()) is False


def test_machine_that_left_etcd_is_not_remediated_while_another_etcd_member_does_not_answer() -> None:
    told = Told(machines(5), healthy(5, without=[0]), frozenset({3}))
    assert rules(told)
    assert is_etcd_member(told.cps[0], told.cps[1:], told.views()) is None

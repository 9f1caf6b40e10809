"""Whether a freed host may have the last copy of some data."""

from dataclasses import replace

import pytest

from guards.core.freed import HostStage
from guards.core.hosts import last_copies
from guards.shared.messages.remedies import Risk
from tests.support.gate.polls import cases, heartbeats, with_snapshot
from tests.support.hosts.polls import RISK, ROOK, host, poll_with

FAILED = {"w": "broken new hostless"}
STORAGE = {"storage": ROOK}
OBSERVER = {"run_state": {"is_read_only": True}}
RISKS = {
    "all peers serve": (host(ready_peer_names=("w-0", "w-1")), {}, []),
    "a peer has failed": (host(ready_peer_names=("w-1",)), FAILED, [""]),
    "a failure has no waiver": (host(), FAILED | {"waive": "last-copy"}, [""]),
    "it was down at the permit": (host(already_down_peer_names=("w-1",)), FAILED, []),
    "there was no permit": (host(left_with_permit=False), FAILED, []),
    "peers are gone": (host(ready_peer_names=tuple("abcd")), {}, ["a", "b", "c"]),
    "one loss is accepted": (host(ready_peer_names=tuple("abcd")), {"waive": "last-copy/a"}, ["b", "c", "d"]),
    "the peers are unknown": (host(ready_peer_names=None), FAILED, ["", "w"]),
    "the pool is unknown too": (host(ready_peer_names=None), {"records": []}, ["w-0"]),
    "no run will reboot it": (host(ready_peer_names=None, installation_id=""), {}, []),
    "storage adds to the peers": (host(storage_risks=(RISK,)), FAILED | STORAGE, ["", "pool-a"]),
    "storage is no longer configured": (host(storage_risks=(RISK,)), {}, []),
}


@pytest.mark.parametrize(("freed", "facts", "waivers"), **cases(RISKS))
def test_risks_are_named_by_their_waivers(freed, facts, waivers) -> None:
    assert [risk.waiver_name for risk in last_copies.data_risks(poll_with(**facts), freed)] == waivers


def test_failed_peer_is_to_be_brought_back() -> None:
    (risk,) = last_copies.data_risks(poll_with(**FAILED), host())
    assert "bring w-1 back" in risk.remedies[0].text


def test_missing_heartbeat_is_a_risk_with_only_lossless_remedies() -> None:
    poll = poll_with(silent="w-1")
    (risk,) = last_copies.heartbeat_risks(poll, host())
    assert (risk.waiver_name, {remedy.loss for remedy in risk.remedies}) == ("w", {Risk.NOTHING})
    assert not last_copies.awaits_first_heartbeats(poll)
    assert not last_copies.heartbeat_risks(poll_with(silent="w-1", **OBSERVER), host())


def test_unreadable_heartbeats_are_a_failed_read() -> None:
    (risk,) = last_copies.heartbeat_risks(with_snapshot(poll_with(), heartbeats=heartbeats(error="401")), host())
    assert risk.is_failed_read


def test_first_heartbeats_delay_the_reboot_but_need_no_operator() -> None:
    poll = with_snapshot(poll_with(), heartbeats=replace(heartbeats(), read_at=None))
    assert last_copies.missing_heartbeat_message(poll, host())
    assert last_copies.awaits_first_heartbeats(poll)
    assert not last_copies.heartbeat_risks(poll, host())


READS = {
    "released": (host(), STORAGE, True),
    "returned": (host(HostStage.RETURNED), STORAGE, True),
    "another request is withheld": (host(HostStage.REBOOTED, reboot_blocked_reason="etcd"), STORAGE, True),
    "rebooted": (host(HostStage.REBOOTED), STORAGE, False),
    "not released": (host(HostStage.LEFT), STORAGE, False),
    "no storage": (host(), {}, False),
    "no Node": (host(node_name=""), STORAGE, False),
    "not needed": (host(), STORAGE | {"records": []}, False),
}


@pytest.mark.parametrize(("freed", "facts", "expected"), **cases(READS))
def test_storage_is_read_while_a_reboot_is_pending(freed, facts, expected) -> None:
    assert last_copies.needs_storage_read(poll_with(**facts), freed) is expected


EXPENDABLE = {
    "no risk": (host(), {}, True),
    "no permit": (host(left_with_permit=False), {}, False),
    "unknown peers": (host(ready_peer_names=None, installation_id=""), {}, False),
    "failed peer": (host(), FAILED, False),
    "silent peer": (host(), {"silent": "w-1"}, False),
    "silence is accepted": (host(), {"silent": "w-1", "waive": "last-copy/w"}, True),
    "storage was read": (host(storage_risks=()), STORAGE, True),
    "storage was not read": (host(), STORAGE, False),
    "storage is no longer read": (host(HostStage.REBOOTED, storage_risks=()), STORAGE, False),
    "an observer reads no storage": (host(storage_risks=()), STORAGE | OBSERVER, False),
}


@pytest.mark.parametrize(("freed", "facts", "expected"), **cases(EXPENDABLE))
def test_wipe_is_called_lossless_only_on_current_evidence(freed, facts, expected) -> None:
    assert last_copies.is_safe_to_wipe(poll_with(**facts), freed) is expected


def test_copies_on_freed_hosts_and_departing_machines_do_not_count() -> None:
    poll = poll_with(host(), host(number=7, node_name="node-w-1"), w="new deleting hostless+deleting")
    assert last_copies.leaving_nodes(poll) == {"node-w-0", "node-w-2"}

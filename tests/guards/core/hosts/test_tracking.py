"""A host is recorded before its Machine leaves, and followed until it is wiped."""

from dataclasses import replace

import pytest

from guards.core.freed import FreedHost, HostStage
from guards.core.hosts import tracking
from guards.core.poll import Poll
from guards.core.replacements import Cause
from tests.support.core.builders import LONG_AGO, NOON, WORKERS, after
from tests.support.gate.polls import NEW, OLD, cases, override, permit, record, sets, with_machine, with_snapshot
from tests.support.hosts.polls import ANSWER, RELEASED_SERVER, host, poll_with

IN_USE, LEFT, RELEASED, REBOOTED, _, WIPING = HostStage


def hosts_of(poll: Poll) -> list[FreedHost]:
    return list(poll.run_state.hosts.freed_hosts.values())


def test_host_belongs_to_the_replacement_in_which_its_machine_left() -> None:
    poll = poll_with(records=[record("w", removed_machine_name="w-8")])
    assert [tracking.is_needed_for_successor(poll, host(number=number)) for number in (0, 8, 9)] == [True, True, False]


AWAITED = {
    "a Machine waits": (poll_with(host()), NOON),
    "none waits": (poll_with(host(), w="new new broken"), None),
    "no host is free": (poll_with(host(IN_USE, 1)), None),
    "Servers are not read": (poll_with(host(), preconditions=""), None),
}


@pytest.mark.parametrize(("poll", "expected"), **cases(AWAITED))
def test_wait_for_a_freed_host_is_noted(poll, expected) -> None:
    assert tracking.record_awaited_hosts(poll).hosts.host_awaited_at == expected


@pytest.mark.parametrize("earlier", [[], [host(server_name="s-1")]])
def test_unexpected_departure_is_recorded_without_an_installation(earlier) -> None:
    """The address that another Machine also lists is a virtual IP, so it comes last."""
    poll = poll_with(*earlier, w="deleting broken deleting", records=[])
    poll = with_machine(poll, "w-1", server_name="s-1", addresses=("10.0.0.1", "10.0.0.2"))
    poll = with_machine(poll, "w-2", server_name="s-2", addresses=("10.0.0.1",))
    assert hosts_of(tracking.with_departures(poll)) == [
        host(IN_USE, 1, installation_id="", left_with_permit=False, addresses=("10.0.0.2", "10.0.0.1"))
    ]


def test_record_is_kept_while_its_machine_exists() -> None:
    hosts = [host(IN_USE, 1), host(IN_USE, 2, left_with_permit=None)]
    poll = with_machine(poll_with(*hosts, w="deleting new new"), "w-1", server_name="s-1")
    assert hosts_of(tracking.with_departures(poll)) == hosts


def test_host_has_left_once_its_machine_is_gone() -> None:
    assert hosts_of(tracking.with_departures(poll_with(host(IN_USE, stage_since=LONG_AGO)))) == [host(LEFT)]


def test_host_that_another_machine_has_taken_is_forgotten() -> None:
    poll = with_machine(poll_with(host(number=7), host()), "w-1", server_name="s-7")
    assert hosts_of(tracking.with_departures(poll)) == [host()]


def test_without_servers_a_host_is_forgotten_with_its_replacement() -> None:
    assert hosts_of(tracking.with_departures(poll_with(host(number=7), host(), preconditions=""))) == [host()]


def test_only_the_latest_twenty_freed_hosts_are_kept() -> None:
    freed = [host(number=number) for number in range(10, 31)]
    assert hosts_of(tracking.with_departures(poll_with(host(IN_USE, 1), *freed))) == [host(IN_USE, 1), *freed[1:]]


SUCCESSOR = {"records": [replace(record("w"), name="w-9")]}
FRESH = replace(permit("w-old", 2), granted_at=NOON)
VANISHED = {
    "the record has the permit": ({}, True),
    "no record": ({"records": []}, False),
    "no permit": ({"records": [replace(record("w"), cause=Cause.UNPERMITTED)]}, False),
    "the permit was its predecessor's": (SUCCESSOR, False),
    "a permit names the successor": (SUCCESSOR | {"permits": [permit("w-0")]}, True),
    "the successor's permit was revoked": (SUCCESSOR | {"permits": [permit("w-0", revoked=80)]}, False),
    "a permit names another machine": (SUCCESSOR | {"permits": [permit("cp-1")]}, False),
    "granted since the successor was next": (SUCCESSOR | {"permits": [FRESH]}, True),
    "granted before the successor was next": (SUCCESSOR | {"permits": [replace(FRESH, granted_at=LONG_AGO)]}, False),
    "granted at an unknown time": (SUCCESSOR | {"permits": [replace(FRESH, granted_at=None)]}, False),
    "for another pool": (
        SUCCESSOR | {"x": OLD, "permits": [replace(permit("x-old", 2), granted_at=NOON)]},
        False,
    ),
    "valid permit": ({"permits": [permit("w-0")]}, True),
    "just revoked": ({"permits": [permit("w-0", revoked=79)]}, True),
    "revoked": ({"permits": [permit("w-0", revoked=80)]}, False),
    "granted again": ({"permits": [permit("w-0", revoked=80), permit("w-0")]}, True),
    "another one was revoked": ({"permits": [permit("cp-1", revoked=80)]}, True),
    "valid for its set": ({"permits": [permit("w-old", 2)]}, True),
    "revoked for its set": ({"permits": [permit("w-old", 2, revoked=80)]}, False),
    "used by its set": ({"permits": [permit("w-old", 2, revoked=80)], "w_pool": sets(0, 3, generation=2)}, True),
    "its set may have used an override": (
        {
            "permits": [permit("w-old", 2, revoked=80)],
            "overrides": [override("MachineSet", "w-old", generation=1, min_replicas=2)],
            "w_pool": sets(0, 3, generation=2),
        },
        False,
    ),
}


@pytest.mark.parametrize(("facts", "expected"), **cases(VANISHED))
def test_vanished_machine_had_a_permit_unless_it_had_lapsed(facts, expected) -> None:
    (freed,) = hosts_of(tracking.with_departures(poll_with(host(IN_USE, left_with_permit=None), **facts)))
    assert freed.left_with_permit is expected


@pytest.mark.parametrize(("revoked", "expected"), [([], False), ([None], True), ([179], True), ([180], False)])
def test_permit_must_have_been_usable_when_the_deletion_began(revoked, expected) -> None:
    permits = [permit("cp-1", revoked=seconds) for seconds in revoked]
    replacement = replace(record("cp", removed_machine_name="cp-1", gone_at=None), name="cp-1")
    poll = poll_with(host(IN_USE, machine_name="cp-1", left_with_permit=None), permits=permits, records=[replacement])
    (freed,) = hosts_of(tracking.with_departures(with_machine(poll, "cp-1", deleting_since=after(-100))))
    assert freed.left_with_permit is expected


def before_a_permit(*hosts: FreedHost, **facts) -> Poll:
    """Return a poll at which cp-1, on Server s-0, is outdated and has answered."""
    poll = poll_with(
        *hosts, **{"cp": "old new new", "w": NEW, "records": [], "preconditions": "", "reboot_freed": False} | facts
    )
    poll = with_machine(poll, "cp-1", server_name="s-0", addresses=("10.0.0.9", ANSWER.address))
    return with_snapshot(poll, probe_results=replace(poll.snapshot.probe_results, installations={"cp-1": ANSWER}))


def test_next_host_is_recorded_with_its_installation_and_peers() -> None:
    freed, following = hosts_of(tracking.with_next_hosts(before_a_permit(host(number=7), host(IN_USE, 1))))
    assert freed == host(number=7)
    assert (following.machine_name, following.installation_id) == ("cp-1", ANSWER.node_identity)
    assert following.addresses == (ANSWER.address, "10.0.0.9")
    assert following.ready_peer_names == ("cp-1", "cp-2", "cp-3", "w-1", "w-2", "w-3")


def test_revoked_permit_keeps_the_peers_that_its_checks_saw() -> None:
    recorded = host(IN_USE, machine_name="cp-1", ready_peer_names=("cp-2",))
    poll = before_a_permit(recorded, cp="old rebooting new", permits=[permit("cp-1", revoked=5)])
    assert hosts_of(tracking.with_next_hosts(poll)) == [recorded]


def test_machine_without_a_server_is_passed_over() -> None:
    poll = before_a_permit(cp=OLD, permits=[permit("cp-2"), permit("cp-3")])
    poll = with_machine(poll, "cp-3", server_name="s-3")
    assert [freed.machine_name for freed in hosts_of(tracking.with_next_hosts(poll))] == ["cp-3"]


def test_installation_is_not_recorded_once_the_machine_is_leaving() -> None:
    poll = before_a_permit(cp=NEW, w="old+leaving old old", permits=[permit("w-old", 2)])
    assert hosts_of(tracking.with_next_hosts(with_machine(poll, "w-1", server_name="s-1"))) == []


def test_mark_that_is_set_during_the_deletion_is_recorded() -> None:
    poll = with_machine(poll_with(host(IN_USE, 1), w="deleting new new"), "w-1", skips_remediation=True)
    assert hosts_of(tracking.with_departures(poll)) == [host(IN_USE, 1, is_under_maintenance=True)]


SERVERS = {
    "withdrawn": (RELEASED, {"accepted": False}, None, False),
    "has a BMC": (RELEASED, {"has_power_management": True}, None, False),
    "clean": (WIPING, {"is_clean": True}, None, True),
    "bound": (RELEASED, {"has_server_binding": True}, None, True),
    "the wipe begins": (REBOOTED, {"is_wiping": True}, host(WIPING), True),
    "released": (LEFT, {}, host(RELEASED), False),
}


@pytest.mark.parametrize(("stage", "server", "expected", "is_progress"), **cases(SERVERS))
def test_host_follows_its_server(stage, server, expected, is_progress) -> None:
    poll = poll_with(host(stage, stage_since=LONG_AGO, reboot_blocked_reason="earlier"))
    run_state = tracking.with_servers(poll, {"s-0": replace(RELEASED_SERVER, **server)}).run_state
    assert run_state.hosts.freed_hosts.get("s-0") == expected
    assert (WORKERS in run_state.progress.last_progress_by_scope) is is_progress


@pytest.mark.parametrize(("stage", "server"), [(WIPING, {"is_wiping": True}), (REBOOTED, {"in_use": True})])
def test_stage_neither_restarts_nor_goes_back(stage, server) -> None:
    poll = poll_with(host(stage, stage_since=LONG_AGO))
    assert tracking.with_servers(poll, {"s-0": replace(RELEASED_SERVER, **server)}).run_state == poll.run_state


def test_server_that_is_in_use_or_missing_is_not_released() -> None:
    poll = poll_with(host(LEFT), host(LEFT, 7))
    (freed,) = hosts_of(tracking.with_servers(poll, {"s-0": replace(RELEASED_SERVER, in_use=True)}))
    assert freed.stage is LEFT
    assert "in use" in freed.reboot_blocked_reason


def test_one_host_is_updated_and_the_others_stay() -> None:
    poll = tracking.with_host(poll_with(host(), host(number=7)), host(REBOOTED))
    assert hosts_of(poll) == [host(REBOOTED), host(number=7)]

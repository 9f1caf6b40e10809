"""One attempt to reboot a freed host: what withholds it, and what is recorded."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.freed import HostStage
from guards.kube.errors import Unreachable
from guards.parameters import RebootMode
from guards.talos.ports import OutcomeUnknown, RequestRejected
from tests.guards.runner.api_server import NAME
from tests.guards.runner.host_step import HostStep
from tests.support.core.builders import CP, NOON, after
from tests.support.gate.polls import cases
from tests.support.hosts.polls import ANSWER, RISK, ROOK, host

EARLIER = after(-120)
JUST_ASKED = host(HostStage.REBOOTED, reboot_count=1, reboot_requested_at=NOON, boot_time=ANSWER.boot_time)
ASKED_EARLIER = replace(JUST_ASKED, stage_since=EARLIER, reboot_requested_at=EARLIER)


@pytest.fixture
def step(monkeypatch) -> HostStep:
    step = HostStep()
    monkeypatch.setattr("guards.probes.freed_data.find_storage_risks", step.find_storage_risks)
    return step


def test_request_is_in_the_lease_before_it_is_sent(step) -> None:
    stored = []
    step.during["reboot"] = lambda: stored.extend(step.stored_hosts())
    assert step.try_reboot(host(stage_since=EARLIER, reboot_blocked_reason="etcd")) == JUST_ASKED
    assert stored == [JUST_ASKED]
    assert step.reboots == [RebootMode.FORCE]
    assert step.requests[-1] == "close"


def test_repeated_request_is_counted_and_keeps_the_time_of_the_first(step) -> None:
    freed = step.try_reboot(ASKED_EARLIER)
    assert (freed.reboot_count, freed.stage_since, freed.reboot_requested_at) == (2, EARLIER, NOON)
    assert "earlier reboot request" in freed.reboot_blocked_reason
    assert step.reboots == [RebootMode.FORCE]


UNFIT_HOSTS = {
    "three requests": (replace(ASKED_EARLIER, reboot_count=3), "3 reboot requests"),
    "no permit": (host(left_with_permit=False), "without a permit"),
    "successor answers": (host(installation_id="older"), "another installation"),
    "quorum is unknown": (host(scope=CP), "etcd"),
    "peer lost after a request": (replace(ASKED_EARLIER, ready_peer_names=("w-9",)), "w-9"),
}


@pytest.mark.parametrize(("freed", "cause"), **cases(UNFIT_HOSTS))
def test_unfit_host_gets_no_request(step, freed, cause) -> None:
    assert cause in step.try_reboot(freed).reboot_blocked_reason
    assert step.reboots == step.stored_hosts() == []


LATE_OBSTACLES = {
    "bound": (lambda step: step.put("ServerBinding", "s-0"), "in use"),
    "paused": (lambda step: step.put("Cluster", "homelab", spec={"paused": True}), "paused"),
    "stopped": (lambda step: step.put("Workflow", "run", spec={"shutdown": "Stop"}), "Stop"),
    "silent peer": (lambda step: step.facts.update(silent="w-1"), "node-w-1"),
    "no Sidero": (lambda step: step.put("EndpointSlice", "sidero-http"), "Sidero's controller"),
}
OBSTACLES = LATE_OBSTACLES | {
    "no client": (lambda step: setattr(step.rebooter, "prober", None), "no Talos client"),
    "wrong role": (lambda step: setattr(step, "roles", ("os:reader",)), "os:operator"),
    "no record": (lambda step: step.errors.update({"update Lease": [Unreachable("reset")]}), "recorded"),
}


@pytest.mark.parametrize(("obstruct", "cause"), **cases(OBSTACLES))
def test_obstacle_uses_up_no_request(step, obstruct, cause) -> None:
    obstruct(step)
    freed = step.try_reboot(host())
    assert cause in freed.reboot_blocked_reason
    assert freed.reboot_count == 0
    assert step.reboots == step.stored_hosts() == []


@pytest.mark.parametrize(("obstruct", "cause"), **cases(LATE_OBSTACLES))
def test_obstacle_during_the_record_still_stops_the_request(step, obstruct, cause) -> None:
    step.during["update Lease"] = lambda: obstruct(step)
    assert cause in step.try_reboot(host()).reboot_blocked_reason
    assert step.reboots == []


@pytest.mark.parametrize(("obstruct", "cause"), **cases(LATE_OBSTACLES))
def test_obstacle_during_the_storage_read_still_stops_the_request(step, obstruct, cause) -> None:
    step.facts["storage"] = ROOK
    step.during["read storage"] = lambda: obstruct(step)
    freed = step.try_reboot(host())
    assert cause in freed.reboot_blocked_reason
    assert (freed.reboot_count, step.reboots) == (0, [])


@pytest.mark.parametrize(("obstruct", "cause"), **cases(LATE_OBSTACLES))
def test_obstacle_does_not_hide_a_last_copy_that_was_just_read(step, obstruct, cause) -> None:
    step.facts["storage"] = ROOK
    step.storage_risks = (RISK,)
    step.during["read storage"] = lambda: obstruct(step)
    assert step.try_reboot(host(storage_risks=())).storage_risks == (RISK,), cause


@pytest.mark.parametrize(("holder", "cause"), [("argo/rival/uid-rival", "rival"), ("argo/run/uid-run", "process")])
def test_write_to_the_lease_after_the_record_stops_the_request(step, holder, cause) -> None:
    step.facts["storage"] = ROOK
    step.during["read storage"] = lambda: step.put("Lease", NAME, spec={"holderIdentity": holder})
    assert cause in step.try_reboot(host()).reboot_blocked_reason
    assert step.reboots == []


@pytest.mark.parametrize("request_name", ["connect", "update Lease", "read storage"])
def test_etcd_member_that_fails_meanwhile_withholds_the_reboot_until_it_is_back(step, request_name) -> None:
    step.facts["storage"] = ROOK
    step.etcd_peers = [1, 2]
    step.during[request_name] = step.etcd_peers.pop
    freed = step.try_reboot(host(scope=CP))
    assert "only 1 healthy" in freed.reboot_blocked_reason
    assert (freed.reboot_count, step.reboots) == (0, [])

    step.etcd_peers.append(2)
    assert step.try_reboot(freed).reboot_count == 1
    assert step.reboots == [RebootMode.FORCE]


@pytest.mark.parametrize(("excess", "requests"), [(10, 1), (11, 0)])
@pytest.mark.parametrize(("read", "time_limit"), [("read storage", 40), ("ask etcd", 8)])
def test_stall_beyond_the_time_limit_of_a_read_makes_the_checks_stale(step, read, time_limit, excess, requests) -> None:
    step.facts["storage"] = ROOK
    step.etcd_peers = [1, 2]
    step.during["update Lease"] = lambda: step.during.update({read: lambda: step.wait(time_limit + excess)})
    assert step.try_reboot(host(scope=CP)).reboot_count == len(step.reboots) == requests


def test_times_of_both_slow_reads_are_allowed_together(step) -> None:
    step.facts["storage"] = ROOK
    step.etcd_peers = [1, 2]
    delays = {"read storage": lambda: step.wait(45), "ask etcd": lambda: step.wait(13)}
    step.during["update Lease"] = lambda: step.during.update(delays)
    step.try_reboot(host(scope=CP))
    assert (step.now(), step.reboots) == (after(58), [RebootMode.FORCE])


@pytest.mark.parametrize(("frozen_seconds", "requests"), [(10, 1), (11, 0)])
def test_time_that_only_the_servers_clock_shows_makes_the_checks_stale(step, frozen_seconds, requests) -> None:
    step.facts["storage"] = ROOK
    step.ahead = timedelta(seconds=3)
    step.during["read storage"] = lambda: setattr(step, "ahead", timedelta(seconds=3 + frozen_seconds))
    assert step.try_reboot(host()).reboot_count == len(step.reboots) == requests


def test_restore_that_only_the_last_read_shows_stops_the_request(step) -> None:
    step.rebooter.read_snapshot = lambda: replace(step.poll_with().snapshot, backup_restore_evidence="went back")
    assert "restored" in step.try_reboot(host()).reboot_blocked_reason
    assert step.reboots == []


def test_run_that_has_lost_the_lease_names_the_new_holder(step) -> None:
    step.put("Lease", NAME, spec={"holderIdentity": "argo/rival/uid-rival"})
    step.session.renew_and_store(step.poll_with())
    assert "rival" in step.try_reboot(host()).reboot_blocked_reason
    assert step.reboots == []


def test_disk_that_fails_during_the_record_stops_the_request(step) -> None:
    step.facts["storage"] = ROOK
    step.during["update Lease"] = lambda: setattr(step, "storage_risks", (RISK,))
    assert step.try_reboot(host(storage_risks=())) == host(storage_risks=(RISK,))
    assert step.reboots == []


@pytest.mark.parametrize(("facts", "freed"), [({}, host()), ({"storage": ROOK}, host(node_name=""))])
def test_storage_is_not_read_without_an_entry_or_a_node(step, facts, freed) -> None:
    step.facts = facts
    step.try_reboot(freed)
    assert "read storage" not in step.requests
    assert step.reboots == [RebootMode.FORCE]


@pytest.mark.parametrize(("seconds", "is_sent"), [(10, True), (11, False)])
def test_checks_may_take_ten_seconds_besides_the_storage_read(step, seconds, is_sent) -> None:
    step.facts["storage"] = ROOK
    step.during = {"update Lease": lambda: step.wait(seconds), "read storage": lambda: step.wait(20)}
    step.try_reboot(host())
    assert bool(step.reboots) is is_sent


@pytest.mark.parametrize(("error", "reason"), [(OutcomeUnknown("reset"), ""), (RequestRejected("denied"), "denied")])
def test_failed_request_counts(step, error, reason) -> None:
    step.errors["reboot"] = [error]
    assert step.try_reboot(host()) == replace(JUST_ASKED, reboot_blocked_reason=reason)


def test_old_installation_is_expected_to_vanish_after_a_request(step) -> None:
    step.answer = replace(ANSWER, node_identity="successor")
    assert step.try_reboot(replace(ASKED_EARLIER, reboot_blocked_reason="etcd")) == ASKED_EARLIER
    assert step.reboots == []


def test_old_installation_that_has_booted_again_gets_no_request(step) -> None:
    step.answer = replace(ANSWER, boot_time=ANSWER.boot_time + 600)
    freed = step.try_reboot(replace(ASKED_EARLIER, reboot_blocked_reason="etcd"))
    assert freed == replace(ASKED_EARLIER, stage=HostStage.RETURNED, stage_since=NOON)
    assert step.reboots == []


def test_lasting_obstacle_is_logged_once(step) -> None:
    step.put("ServerBinding", "s-0")
    step.try_reboot(host())
    step.try_reboot(host())
    (line,) = step.lines
    assert "in use" in line

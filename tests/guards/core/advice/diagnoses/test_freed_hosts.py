"""When an operator is asked to reboot a freed host, or to leave it alone."""

from dataclasses import replace

import pytest

from guards.core.advice.diagnoses.freed_hosts import (
    host_remedies,
    host_waits,
    last_copy_host_findings,
    spare_host_findings,
    urgent_spare_host_findings,
)
from guards.core.freed import HostStage
from guards.core.wording import commands
from guards.shared.messages.remedies import Risk
from tests.support.core.builders import CP, LONG_AGO, after
from tests.support.gate.polls import cases
from tests.support.hosts.polls import RISK, ROOK, host, poll_with
from tests.support.messages import says

IN_USE, LEFT, RELEASED, REBOOTED, RETURNED, WIPING = HostStage
BY_HAND = {"reboot_freed": False}
STORAGE = {"storage": ROOK}
FAILED = {"w": "broken new hostless"}
PROBLEMS = {
    "returned": (host(RETURNED), {}, "old installation again"),
    "slow wipe": (host(WIPING, stage_since=after(-1800)), {}, "not wiped"),
    "risk": (host(), FAILED, "must not be rebooted"),
    "risk before another request": (host(REBOOTED, reboot_blocked_reason="data"), FAILED, "must not be rebooted"),
    "lost after the reboot": (host(REBOOTED, stage_since=after(-600)), {}, "has not reached"),
    "ignores requests": (host(REBOOTED, stage_since=after(-600), reboot_blocked_reason="no more"), {}, "still runs"),
    "by hand": (host(), BY_HAND, "by hand"),
    "storage was read": (host(storage_risks=()), BY_HAND | STORAGE, "by hand"),
    "storage stays unread": (host(stage_since=after(-120)), BY_HAND | STORAGE, "by hand"),
    "lasting obstacle": (host(stage_since=after(-120), reboot_blocked_reason="etcd"), {}, "cannot reboot it: etcd"),
    "silent peer": (host(reboot_blocked_reason="heartbeat"), {"silent": "w-1"}, "cannot reboot"),
}
NO_PROBLEMS = {
    "the run reboots it": (host(stage_since=after(-599)), {}),
    "wiping": (host(WIPING), FAILED),
    "rebooting": (host(REBOOTED, stage_since=after(-599)), FAILED),
    "not released": (host(LEFT, reboot_blocked_reason="in use"), BY_HAND | FAILED | {"silent": "w-2"}),
    "storage is yet to be read": (host(stage_since=after(-119)), BY_HAND | STORAGE),
    "recent obstacle": (host(stage_since=after(-119), reboot_blocked_reason="etcd"), {}),
}


@pytest.mark.parametrize(("freed", "facts", "cause"), **cases(PROBLEMS))
def test_awaited_host_with_a_problem_pages(freed, facts, cause) -> None:
    poll = poll_with(freed, **facts)
    (wait,) = host_waits(poll)
    assert (wait.rule, wait.urgent) == ("freed-host", True)
    assert says(wait.reason, "s-0", cause)
    assert list(wait.remedies) == host_remedies(poll) != []
    assert list(spare_host_findings(poll)) == []


@pytest.mark.parametrize(("freed", "facts"), **cases(NO_PROBLEMS))
def test_host_on_its_way_needs_nobody(freed, facts) -> None:
    poll = poll_with(freed, **facts)
    assert host_waits(poll) == host_remedies(poll) == []


def test_every_overdue_host_gets_a_remedy() -> None:
    poll = poll_with(host(REBOOTED, stage_since=LONG_AGO), host(WIPING, 7, stage_since=after(-600)))
    assert [remedy.command for remedy in host_remedies(poll)] == [
        "kubectl describe server.metal.sidero.dev s-0",
        "kubectl describe server.metal.sidero.dev s-7",
    ]


def test_risk_is_announced_even_after_a_request_to_reboot() -> None:
    (request,) = host_waits(poll_with(host(), **BY_HAND))
    (warning,) = host_waits(poll_with(host(ready_peer_names=("w-9",)), **BY_HAND))
    assert (request.key, warning.key) == ("s-0 w-0 released", "s-0 w-0 released last-copy/w-9")


@pytest.mark.parametrize(
    ("freed", "pages"), [(host(), False), (host(RETURNED), True), (host(ready_peer_names=("w-9",)), True)]
)
def test_spare_host_pages_only_if_it_returned_or_holds_data(freed, pages) -> None:
    poll = poll_with(freed, w="new new", **BY_HAND)
    (finding,) = spare_host_findings(poll)
    assert "powercycle" in finding.remedies[-1].command
    assert urgent_spare_host_findings(poll) == ([finding] if pages else [])
    assert host_waits(poll) == host_remedies(poll) == []


UNREAD = (replace(RISK, is_failed_read=True),)


def test_failed_read_does_not_page_at_once() -> None:
    (wait,) = host_waits(poll_with(host(storage_risks=UNREAD), **STORAGE))
    assert (wait.urgent, wait.is_failed_read) == (False, True)


@pytest.mark.parametrize(("seconds", "count"), [(1799, 1), (1800, 2)])
def test_spare_host_that_awaits_a_read_pages_only_once_it_is_stuck(seconds, count) -> None:
    unread = host(storage_risks=UNREAD, stage_since=after(-seconds))
    poll = poll_with(unread, host(RETURNED, 7), w="new new", **STORAGE)
    assert len(urgent_spare_host_findings(poll)) == count


TO_KEEP = {
    "released": (host(installation_id=""), FAILED, True),
    "no risk": (host(), {}, False),
    "rebooted": (host(REBOOTED), FAILED, False),
    "not needed": (host(number=7), FAILED, False),
    "identified": (host(LEFT), FAILED, True),
    "may have a BMC": (host(LEFT, installation_id=""), FAILED, False),
    "rebooted by hand": (host(IN_USE, installation_id=""), FAILED | {"waive": "host-power"}, True),
}


@pytest.mark.parametrize(("freed", "facts", "warns"), **cases(TO_KEEP))
def test_ending_run_warns_of_a_host_with_a_last_copy(freed, facts, warns) -> None:
    findings = list(last_copy_host_findings(poll_with(freed, **facts)))
    assert len(findings) == warns
    assert all(says(finding.text_with_remedies, "must not be rebooted", "w-1", "rescue") for finding in findings)


def test_risk_is_accepted_with_a_waiver_a_stop_and_a_new_run() -> None:
    poll = poll_with(host(storage_risks=(RISK,)), **STORAGE)
    repair, _rescue, accept, reboot = host_remedies(poll)
    assert (repair, accept.loss, reboot.loss) == (*RISK.remedies, Risk.DATA, Risk.DATA)
    assert "last-copy/pool-a" in accept.first[0].text
    assert accept.actions == (commands.cli(poll, "stop"), commands.submit(poll))


@pytest.mark.parametrize("facts", [FAILED, BY_HAND])
def test_no_waiver_is_offered_if_no_run_would_then_reboot(facts) -> None:
    remedies = host_remedies(poll_with(host(ready_peer_names=("w-9",)), **facts))
    assert {remedy.ends_with_a_run for remedy in remedies} == {False}


REBOOTS = {
    "checked": ({}, Risk.NOTHING, "reset or reboot"),
    "no permit": ({"left_with_permit": False}, Risk.DATA, "if the data of w-0 exists elsewhere, reset"),
    "control plane": ({"scope": CP}, Risk.NOTHING, "if etcd has its quorum"),
    "member without a permit": (
        {"scope": CP, "left_with_permit": False},
        Risk.QUORUM,
        "if the data of w-0 exists elsewhere and etcd has its quorum",
    ),
    "withheld worker": ({"stage": REBOOTED, "reboot_blocked_reason": "no more"}, Risk.NOTHING, "reset or reboot"),
    "withheld member": ({"scope": CP, "reboot_blocked_reason": "etcd"}, Risk.QUORUM, "if etcd has its quorum"),
    "marked": ({"is_under_maintenance": True}, Risk.NOTHING, "if the work on the host is done"),
    "not released": ({"stage": LEFT}, Risk.NOTHING, "if its Server has no BMC"),
}


@pytest.mark.parametrize(("changes", "loss", "beginning"), **cases(REBOOTS))
def test_reboot_by_hand_states_its_conditions_and_its_loss(changes, loss, beginning) -> None:
    (remedy,) = host_remedies(poll_with(host(stage_since=LONG_AGO, **changes)))
    assert remedy.loss is loss
    assert remedy.text.startswith(beginning)
    assert remedy.command == (
        "kubectl get server.metal.sidero.dev s-0 -o jsonpath={.status.inUse} | grep -qx false"
        " && talosctl -e 10.0.0.1 -n 10.0.0.1 get systeminformation -o yaml | grep -qi s-0"
        " && talosctl -e 10.0.0.1 -n 10.0.0.1 reboot --mode powercycle --wait=false"
    )


def test_returned_member_leaves_etcd_and_the_cluster_before_its_reboot() -> None:
    (remedy,) = host_remedies(poll_with(host(RETURNED, scope=CP)))
    assert says(remedy.first, "boot from the network", "joined etcd", "Node node-w-0")
    assert "quorum" in remedy.text


def test_host_without_an_address_gets_no_command() -> None:
    (remedy,) = host_remedies(poll_with(host(RETURNED, addresses=())))
    assert remedy.commands == ()


@pytest.mark.parametrize("numbers", [(0, 7), (7, 0)])
def test_awaited_host_and_spare_host_are_both_reported_in_either_order(numbers) -> None:
    poll = poll_with(*(host(RETURNED, number) for number in numbers))
    (wait,) = host_waits(poll)
    (finding,) = spare_host_findings(poll)
    assert "s-0" in wait.reason
    assert "s-7" in finding.text


def test_spare_host_does_not_hide_a_host_with_a_last_copy() -> None:
    (finding,) = last_copy_host_findings(poll_with(host(number=7), host(), **FAILED))
    assert says(finding.text, "s-0", "must not be rebooted")


def test_notification_key_of_a_spare_host_includes_its_risk() -> None:
    (finding,) = spare_host_findings(poll_with(host(ready_peer_names=("w-9",)), w="new new", **BY_HAND))
    assert finding.key == "s-0 w-0 released last-copy/w-9"

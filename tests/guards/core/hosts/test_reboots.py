"""When a run may reboot a freed host."""

from dataclasses import replace

import pytest

from guards.core.evidence import EtcdMemberInfo, EtcdView, FailedQuery, NoAnswerReason, TalosAnswers, TalosTarget
from guards.core.freed import HostStage
from guards.core.hosts import reboots
from tests.support.core.builders import CLUSTER, CP, NOON, after
from tests.support.gate.polls import SOAK, cases, record
from tests.support.hosts.polls import ANSWER, RELEASED_SERVER, host, poll_with

SILENCE = FailedQuery(NoAnswerReason.UNREACHABLE, "10.0.0.9: no answer")
BY_HAND = {
    "not configured": (host(), {"reboot_freed": False}, "rebootFreed"),
    "no replacement": (host(), {"records": []}, "no new Machine"),
    "scale-down": (
        host(),
        {"w": "old old old", "canary": SOAK, "records": [record("w", gone_at=NOON)]},
        "no new Machine",
    ),
    "no permit": (host(left_with_permit=False), {}, "without a permit"),
    "marked": (host(is_under_maintenance=True), {}, "maintenance"),
    "not identified": (host(installation_id=""), {}, "identified"),
    "restored": (host(), {"run_state": {"backup_restore_evidence": True}}, "restored"),
}


@pytest.mark.parametrize(("freed", "facts", "cause"), **cases(BY_HAND))
def test_host_is_left_to_an_operator(freed, facts, cause) -> None:
    poll = poll_with(freed, **facts)
    assert cause in reboots.manual_reboot_reason(poll, freed)
    assert reboots.hosts_to_contact(poll) == []


@pytest.mark.parametrize("stage", HostStage)
def test_only_released_and_rebooted_hosts_are_contacted(stage) -> None:
    freed = host(stage, stage_since=after(-120))
    is_due = stage in (HostStage.RELEASED, HostStage.REBOOTED)
    assert reboots.hosts_to_contact(poll_with(freed)) == ([freed] if is_due else [])


def test_host_gets_two_minutes_to_act_on_the_latest_request() -> None:
    assert (
        reboots.hosts_to_contact(
            poll_with(host(HostStage.REBOOTED, stage_since=after(-600), reboot_requested_at=after(-119)))
        )
        == []
    )


def test_only_the_recorded_installation_on_the_same_host_is_a_target() -> None:
    strangers = [SILENCE, replace(ANSWER, host_uuid="s-7"), replace(ANSWER, node_identity="successor")]
    assert reboots.find_old_installation(host(), [*strangers, ANSWER]) == ANSWER
    assert reboots.find_old_installation(host(), strangers) == (
        "10.0.0.9: no answer; 10.0.0.1: another host answers; 10.0.0.1: another installation answers"
    )
    assert reboots.find_old_installation(host(), []) == "it has no IP address"


@pytest.mark.parametrize(("requests", "boot_time", "expected"), [(0, 0, False), (1, 1000, False), (1, 500, True)])
def test_another_boot_counts_only_after_a_request(requests, boot_time, expected) -> None:
    assert reboots.has_booted_again(host(reboot_count=requests, boot_time=boot_time), ANSWER) is expected


def test_host_gets_three_requests() -> None:
    assert not reboots.reboots_exhausted_reason(host(reboot_count=2))
    assert reboots.reboots_exhausted_reason(host(reboot_count=3))


@pytest.mark.parametrize("field", ["has_power_management", "has_server_binding", "in_use", "is_clean", "is_wiping"])
def test_server_that_sidero_is_handling_is_not_rebooted(field) -> None:
    assert reboots.not_released_reason(replace(RELEASED_SERVER, **{field: True}))


def test_server_must_be_accepted_and_named_by_no_machine() -> None:
    assert not reboots.not_released_reason(RELEASED_SERVER)
    assert reboots.not_released_reason(None)
    assert reboots.not_released_reason(replace(RELEASED_SERVER, accepted=False))
    assert "other/m" in reboots.not_released_reason(replace(RELEASED_SERVER, referring_metal_machines=("other/m",)))


def test_paused_or_deleting_cluster_stops_reboots() -> None:
    assert not reboots.cluster_frozen_reason(CLUSTER)
    assert reboots.cluster_frozen_reason(replace(CLUSTER, paused=True))
    assert reboots.cluster_frozen_reason(replace(CLUSTER, deleting=True))


NEEDED = {
    "runs this pod": ("node-w-0", "node-w-0", None, True),
    "Sidero is in another cluster": ("node-w-0", "node-w-1", None, False),
    "neither Node is known": ("", "", None, False),
    "runs the only Sidero": ("node-w-0", "", ["node-w-0"], True),
    "Sidero is down": ("node-w-0", "", [], True),
    "Sidero also runs elsewhere": ("node-w-0", "", ["node-w-0", "node-w-1"], False),
}


@pytest.mark.parametrize(("node", "pod_node", "sidero_nodes", "expected"), **cases(NEEDED))
def test_host_that_the_run_or_sidero_needs_stays_up(node, pod_node, sidero_nodes, expected) -> None:
    assert (
        bool(reboots.host_must_stay_up_reason(poll_with(node_name=pod_node), host(node_name=node), sidero_nodes))
        is expected
    )


def test_etcd_is_asked_on_the_control_plane_machines_that_stay() -> None:
    poll = poll_with(cp="new deleting hostless")
    assert reboots.etcd_peers(poll, host(scope=CP)) == [
        TalosTarget("uid-cp-1", "cp-1", "node-cp-1", (), is_control_plane=True)
    ]
    assert reboots.etcd_peers(poll, host()) == []


def view(member_id: int, voters: int = 3, learners: int = 0, **changes) -> EtcdView:
    members = tuple(EtcdMemberInfo(number, "", number > voters, ()) for number in range(1, voters + learners + 1))
    return replace(EtcdView(member_id, 1, False, (), (), members), **changes)


QUORUMS = {
    "two of three": ([SILENCE, view(1), view(2)], ""),
    "a learner has no vote": ([view(1, learners=1), view(2, learners=1)], ""),
    "no answer": ([SILENCE], "no other"),
    "one member answers twice": ([view(1), view(1)], "only 1"),
    "the longest list counts": ([view(1, voters=4), view(2)], "only 2"),
    "no leader": ([view(1), view(2, leader_id=0)], "only 1"),
    "a learner answers": ([view(1), view(2, is_learner=True)], "only 1"),
    "errors": ([view(1), view(2, errors=("corrupt",))], "only 1"),
}


@pytest.mark.parametrize(("views", "cause"), **cases(QUORUMS))
def test_other_machines_must_have_quorum_among_themselves(views, cause) -> None:
    reason = reboots.etcd_needs_host_reason(TalosAnswers(NOON, {}, dict(zip("abc", views, strict=False))))
    assert bool(reason) == bool(cause)
    assert cause in reason

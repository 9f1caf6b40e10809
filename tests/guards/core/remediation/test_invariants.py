"""Tests of the safety invariants checked just before a reboot or delete.

Each case violates one invariant, and the error must name it.
"""

import re
from collections.abc import Callable
from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.checkpoint import with_values
from guards.core.evidence import EtcdMemberInfo, EtcdView, FailedQuery, NoAnswerReason
from guards.core.lease_state import Action, ActionState, LeaseState, RemediationRecord
from guards.core.poll import Poll
from guards.core.remediation.decide import RemediationOrder
from guards.core.remediation.invariants import InvariantViolated, assert_action_is_safe
from guards.shared.values import MachineDeletion, Ready
from tests.support.core.builders import CP, NOON, WORKERS, after, machine
from tests.support.remediation.stuck_worlds import Stuck, rung, stuck

SILENT = FailedQuery(NoAnswerReason.UNREACHABLE, "no answer")


def act(facts: Stuck, action: Action, **changes: object) -> RemediationRecord:
    target = facts.target
    made = RemediationRecord(action, target.name, target.uid, NOON, "run-1", "uid-pool", 1, ActionState.INTENDED)
    return replace(made, **changes)  # type: ignore[arg-type]


def broken(
    facts: Stuck, action: Action = Action.REBOOT, *, acts: tuple[RemediationRecord, ...] = (), why: str = "seen"
) -> set[str]:
    """Return the IDs of the safety invariants that this reboot or delete would violate.

    `acts` are the remediation records in the Lease; by default only the record that announces this action.
    """
    order, lease_state = (
        RemediationOrder(rung(action), facts.target, why),
        LeaseState(remediations=acts or (act(facts, action),)),
    )
    try:
        assert_action_is_safe(
            order, Poll(facts.snapshot, facts.run_state, facts.parameters), facts.answers, lease_state
        )
    except InvariantViolated as error:
        return set(re.findall(r"([a-z-]+) \(", str(error)))
    return set()


@pytest.mark.parametrize("scope", [CP, WORKERS])
@pytest.mark.parametrize("action", Action)
def test_final_safety_check_passes_for_a_reboot_or_delete_that_meets_all_conditions(
    scope: object, action: Action
) -> None:
    assert broken(stuck(scope, action), action) == set()  # type: ignore[arg-type]


@pytest.mark.parametrize(("action", "violated"), [(Action.REBOOT, set()), (Action.DELETE, {"etcd-quorum"})])
def test_deleting_a_control_plane_machine_requires_providers_etcd_hook_but_rebooting_does_not(
    action: Action, violated: set[str]
) -> None:
    facts = stuck(CP, action)
    unhooked = (MachineDeletion(facts.target.name, None, "", "no hook", drain_can_block_forever=False),)
    pools = tuple(replace(pool, deletions=unhooked) for pool in facts.snapshot.pools)
    assert broken(replace(facts, snapshot=replace(facts.snapshot, pools=pools)), action) == violated


def test_etcd_hook_is_required_only_of_the_machine_that_is_deleted() -> None:
    facts = stuck(CP, Action.DELETE)
    hooked = MachineDeletion(facts.target.name, None, "", "", drain_can_block_forever=False)
    deletions = (hooked, replace(hooked, machine_name="cp-2", unsafe_reason="no hook"))
    pools = tuple(replace(pool, deletions=deletions) for pool in facts.snapshot.pools)
    assert broken(replace(facts, snapshot=replace(facts.snapshot, pools=pools)), Action.DELETE) == set()


ABOUT_THE_MACHINE: dict[str, tuple[Callable[[Stuck], Stuck], str]] = {
    "one is not Ready": (lambda f: f.with_machine(1, ready_status=Ready.FALSE), "available-peers"),
    "one is stale": (lambda f: f.with_machine(1, is_status_stale=True), "available-peers"),
    "one is unread": (lambda f: f.with_machine(2, has_only_legacy_conditions=True), "available-peers"),
    "one deletes": (lambda f: f.with_machine(1, deleting_since=NOON), "available-peers"),
    "one updates": (lambda f: f.with_machine(1, in_place_update_message="kubelet"), "available-peers"),
    "one lacks a condition": (
        lambda f: f.with_machine(1, unmet_condition_messages=("StorageSettled",)),
        "available-peers",
    ),
    "one is nobody's": (lambda f: f.with_machine(1, orphan_reason="has no owner"), "available-peers"),
    "one is silent": (lambda f: f.with_answer(2, SILENT), "available-peers"),
    "one was not asked": (lambda f: f.with_answer(2, None), "available-peers"),
    "nobody's": (lambda f: f.with_machine(0, orphan_reason="has no owner"), "acting-scope"),
    "paused": (lambda f: f.with_machine(0, paused=True), "acting-scope"),
    "deleting": (lambda f: f.with_machine(0, deleting_since=NOON), "acting-scope"),
    "no UID": (lambda f: f.with_machine(0, uid=""), "exact-object"),
    "no resourceVersion": (lambda f: f.with_machine(0, resource_version=""), "exact-object"),
    "Ready": (lambda f: f.with_machine(0, ready_status=Ready.TRUE), "confirmed-down"),
    "stale": (lambda f: f.with_machine(0, is_status_stale=True), "confirmed-down"),
    "unread": (lambda f: f.with_machine(0, has_only_legacy_conditions=True), "confirmed-down"),
    "updating": (lambda f: f.with_machine(0, in_place_update_message="kubelet"), "confirmed-down"),
}


@pytest.mark.parametrize(("change", "invariant"), ABOUT_THE_MACHINE.values(), ids=ABOUT_THE_MACHINE)
def test_safety_check_just_before_a_reboot_names_the_invariant_that_the_reboot_would_violate(
    change: Callable[[Stuck], Stuck], invariant: str
) -> None:
    facts = change(stuck(WORKERS, Action.REBOOT))
    assert broken(facts, acts=(act(facts, Action.REBOOT),)) == {invariant}


def test_error_for_a_violated_safety_invariant_names_the_remediation_action_and_the_machine() -> None:
    facts = stuck(WORKERS, Action.REBOOT).with_machine(0, paused=True)
    assert facts.violated(rung(Action.REBOOT)).startswith("reboot of Machine w-1 would violate acting-scope")


def test_final_safety_check_forbids_a_reboot_if_the_cluster_was_recreated_under_the_same_name() -> None:
    facts = stuck(WORKERS, Action.REBOOT)
    assert broken(replace(facts, before=with_values(facts.before, cluster_uid="uid-of-the-old-one"))) == {
        "acting-scope"
    }


@pytest.mark.thorough
def test_safety_invariants_forbid_remediation_that_is_disabled_unjustified_or_aimed_at_the_pods_own_node() -> None:
    assert broken(stuck(WORKERS, Action.DELETE, remediate="reboot"), Action.DELETE) == {"allowed-action"}
    assert broken(stuck(WORKERS, Action.REBOOT, remediate="reboot")) == set()
    assert broken(stuck(WORKERS, Action.REBOOT, nodeName="node-w-1")) == {"own-node"}
    assert broken(stuck(WORKERS, Action.REBOOT, nodeName="")) == {"own-node"}
    assert broken(stuck(WORKERS, Action.REBOOT), why="") == {"named-evidence"}


def test_final_safety_check_forbids_a_reboot_if_another_machine_of_the_pool_is_missing() -> None:
    facts = stuck(WORKERS, Action.REBOOT)
    pools = tuple(replace(pool, replicas=4) for pool in facts.snapshot.pools)
    assert broken(replace(facts, snapshot=replace(facts.snapshot, pools=pools))) == {"available-peers"}


# remediation records


def test_safety_check_before_a_reboot_fails_unless_the_lease_lists_it_as_the_only_planned_action() -> None:
    facts = stuck(WORKERS, Action.REBOOT)
    mine, other = act(facts, Action.REBOOT), act(facts, Action.REBOOT, machine_uid="uid-w-9")
    assert broken(facts, acts=(replace(mine, state=ActionState.SENT),)) == {"recorded-intent"}
    assert broken(facts, acts=(mine, other)) == {"recorded-intent"}
    assert broken(facts, acts=(other,)) == {"once-only", "recorded-intent"}
    assert broken(facts, acts=(act(facts, Action.DELETE),)) == {"once-only", "recorded-intent"}


def test_same_action_is_never_repeated_on_a_machine() -> None:
    facts = stuck(WORKERS, Action.REBOOT)
    last_year = act(facts, Action.REBOOT, recorded_at=after(-365 * 86400), state=ActionState.UNPROVEN)
    assert broken(facts, acts=(last_year, act(facts, Action.REBOOT))) == {"once-only"}
    refused = replace(last_year, state=ActionState.REFUSED)
    assert broken(facts, acts=(refused, act(facts, Action.REBOOT))) == set(), "Talos has refused it: nothing was done"
    refused = replace(refused, action=Action.DELETE)
    assert broken(facts, Action.DELETE, acts=(refused, act(facts, Action.DELETE))) == {"once-only"}, (
        "a delete is sent once"
    )


@pytest.mark.parametrize(("hours", "allowed"), [(23.9, False), (24, True), (30, True)])
def test_remediation_limit_counts_the_planned_action_and_all_actions_of_the_last_24_hours(
    hours: float, allowed: bool
) -> None:
    facts = stuck(WORKERS, Action.REBOOT, maxRemediations="3")
    before = [
        act(facts, Action.REBOOT, machine_uid=f"uid-{n}", recorded_at=NOON, state=ActionState.PROVEN) for n in range(2)
    ]
    old = act(
        facts, Action.DELETE, machine_uid="uid-old", recorded_at=NOON - timedelta(hours=hours), state=ActionState.PROVEN
    )
    assert broken(facts, acts=(*before, act(facts, Action.REBOOT))) == set()
    assert broken(facts, acts=(old, *before, act(facts, Action.REBOOT))) == (set() if allowed else {"action-limit"})


# etcd, by counting votes


def seen(*listed: int, learner: int = 0, own: tuple[int, int] = (101, 102)) -> Stuck:
    """Return a stuck control plane of three in which the two peers report these etcd members."""
    facts = stuck(CP, Action.REBOOT)
    members = tuple(EtcdMemberInfo(id, f"node-{id}", id == learner, ()) for id in listed)
    for number, id in enumerate(own, start=1):
        facts = facts.with_etcd(number, EtcdView(id, 101, False, (), (), members))
    return facts


@pytest.mark.parametrize(
    "facts",
    [
        seen(100, 101, 102),
        seen(101, 102),
    ],
    ids=["the target votes", "the target has left"],
)
def test_etcd_quorum_check_allows_remediating_a_machine_if_the_other_two_are_healthy_voters(
    facts: Stuck,
) -> None:
    assert broken(facts) == set()


@pytest.mark.parametrize(
    "facts",
    [
        seen(100, 101, 102, 500),
        seen(100, 101, 102, learner=100),
        seen(100, 101, 102, learner=102),
        seen(101, 102, own=(101, 101)),
        seen(100, 101, own=(101, 102)),
        seen(100, 101, 102).with_etcd(1, SILENT),
        seen(100, 101, 102).with_etcd(2, None),
        seen(101, 102).with_etcd(1, SILENT).with_etcd(2, SILENT),
    ],
    ids=[
        "a stale member",
        "a learner",
        "a neighbour learns",
        "one for two",
        "not in the list",
        "silent",
        "not asked",
        "all silent",
    ],
)
def test_quorum_invariant_is_violated_by_a_stale_or_learner_or_unreachable_etcd_member(facts: Stuck) -> None:
    assert broken(facts) == {"etcd-quorum"}


def test_remediation_in_a_control_plane_of_five_is_forbidden_if_etcd_lists_an_unknown_sixth_member() -> None:
    """Check that an unidentified sixth etcd member blocks remediation in a control plane of five, although four of six
    votes are a majority.
    """
    facts, more = stuck(CP, Action.REBOOT), tuple(machine(f"cp-{n}") for n in (4, 5))
    pools = tuple(replace(pool, replicas=5) if pool.scope is CP else pool for pool in facts.snapshot.pools)
    facts = replace(facts, snapshot=replace(facts.snapshot, machines=(*facts.snapshot.machines, *more), pools=pools))
    for listed, violated in ((range(100, 105), set()), (range(100, 106), {"etcd-quorum"})):
        members = tuple(EtcdMemberInfo(id, f"node-{id}", False, ()) for id in listed)
        for number in range(1, 5):
            facts = facts.with_answer(number, facts.answers.machines["uid-cp-2"])
            facts = facts.with_etcd(number, EtcdView(100 + number, 101, False, (), (), members))
        assert broken(facts) == violated


def test_remediating_a_control_plane_machine_requires_two_other_etcd_members_to_respond() -> None:
    """Check that a single responding etcd peer is not enough: in a control plane of two, one vote of one is a majority
    but not a safe quorum.
    """
    facts = seen(101, own=(101,))
    machines = tuple(m for m in facts.snapshot.machines if m.name != "cp-3")
    pools = tuple(replace(pool, replicas=2) if pool.scope is CP else pool for pool in facts.snapshot.pools)
    assert broken(replace(facts, snapshot=replace(facts.snapshot, machines=machines, pools=pools))) == {"etcd-quorum"}


@pytest.mark.parametrize("pod_node", ["node-w-1.example.com", "rack1-node3"])
@pytest.mark.thorough
def test_own_node_is_recognised_under_another_spelling(pod_node: str) -> None:
    facts = stuck(WORKERS, Action.REBOOT, nodeName=pod_node).with_machine(0, hostnames=("Rack1_Node3",))
    assert broken(facts) == {"own-node"}

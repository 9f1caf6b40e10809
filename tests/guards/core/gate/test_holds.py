"""Tests of the reasons (holds) for which a permit is withheld.

Each case of a table expects the rule id and part of the message of the first hold, or no hold.
"""

from dataclasses import replace

import pytest

from guards.core.gate.holds import find_holds
from guards.core.gate.holds.budget import availability_loss_holds
from guards.core.gate.holds.order import template_change_holds
from guards.core.gate.holds.request import PermitRequest
from guards.core.gate.machines.prediction import predict_removals
from guards.core.observations import PinnedPool, WorkflowState
from guards.core.request_record import Stop
from guards.shared.admission import ScaleDownGatedPools
from guards.shared.messages.remedies import Risk
from guards.shared.values import Ready
from tests.support.core.builders import WORKERS
from tests.support.gate.polls import (
    OLD,
    SOAK,
    cases,
    machine_set,
    make_poll,
    override,
    permit,
    pool_of,
    record,
    sets,
    with_gate,
    with_machine,
)

SUBMIT = "capi-rollout submit --cluster homelab --cluster-namespace default"
OPEN = "capi-rollout gate open --cluster homelab --cluster-namespace default --machine"
SHARED, TWO = {"budgetScope": "cluster"}, {"maxConcurrentUnavailable": 2}
BROKEN, DEGRADED, HOSTLESS = "old+broken old old", "old+degraded old old", "old+hostless old old"
SURPLUS = "old new new new"


def reasons(name, state):
    """Yield the reasons for which the pool's next machine removal is denied a permit.

    The `allowed` key of `state` names the pools whose next removal was already allowed in the same poll.
    """
    state = {name: OLD} | state
    earlier = state.pop("allowed", "").split()
    poll = make_poll(**state)
    pool, *others = (pool_of(poll, each) for each in (name, *earlier))
    allowed = tuple((each, predict_removals(poll, each)[0]) for each in others)
    return find_holds(PermitRequest(poll, pool, predict_removals(poll, pool)[0], (), allowed))


def check(name, state, expected):
    """Assert the first of the `reasons`."""
    hold = next(reasons(name, state), None)
    if expected is None:
        assert hold is None
    else:
        assert hold is not None
        assert hold.rule == expected[0], hold
        assert expected[1] in hold.text_with_remedies


ALWAYS = {
    "nothing": ({}, None),
    "no-permit-object": (
        {"missing": "it is gone"},
        ("gate", "it is gone; next: check the installation: capi-rollout doctor"),
    ),
    "ungated": ({"w_pool": {"ungated_reason": "no label"}}, ("gate", "no label")),
    "open": ({"overrides": [override("MachineDeployment", "w")]}, ("override", "is open and")),
    "exempt": ({"w_pool": {"is_exempt": True}}, ("override", "is exempt and")),
    "strategy": (
        {"w_pool": {"unsupported_strategy_reason": "maxSurge is 1"}},
        ("strategy", "maxSurge is 1; next: correct the strategy of MachineDeployment w in git, but if a rollout"),
    ),
    "overridden": (
        {"overrides": [override("MachineSet", "w-old", generation=1, min_replicas=2)]},
        ("override", "operator"),
    ),
    "scope": ({"scope": "control-plane"}, ("scope", f"{SUBMIT} --scope workers")),
    "restored": (
        {"run_state": {"backup_restore_evidence": "Machines"}},
        ("new-run", f"restored; next: start a run: {SUBMIT}"),
    ),
    "hold": (
        {"cluster": {"rollout_annotations": {"capi-rollout/hold": ""}}},
        ("hold", f"homelab capi-rollout/hold-; then start a run: {SUBMIT}"),
    ),
    "cluster-paused": ({"cluster": {"paused": True}}, ("paused", "Cluster homelab is paused")),
    "parked": (
        {"x": OLD, "w_pool": {"paused_object_names": ("MachineDeployment w",)}},
        ("paused", "MachineDeployment w is"),
    ),
    "unreachable": ({"cluster": {"remote_connection_status": Ready.UNKNOWN}}, ("unknown", "connection")),
    "stale": ({"x": "stale stale+deleting new"}, ("unknown", "of x-1 is stale")),
    "unknown": ({"w_pool": {"unknown_state_reasons": ("not granted",)}}, ("unknown", "not granted")),
}


@pytest.mark.parametrize("workers", [OLD, HOSTLESS])
@pytest.mark.parametrize(("state", "expected"), **cases(ALWAYS))
def test_blocker_such_as_a_paused_cluster_withholds_the_permit_even_for_a_machine_with_no_host(
    state, expected, workers
):
    check("w", {"w": workers} | state, expected)


STOPPED = {"run_state": {"workflow": WorkflowState(binding_stop=Stop(scopes=(WORKERS,)))}}


@pytest.mark.parametrize(
    ("named", "expected"), [("w-1", None), ("w-2", ("stopped", f"continue the rollout: {SUBMIT}"))]
)
def test_stopped_pool_gives_up_only_a_machine_that_an_operator_has_named(named, expected):
    check("w", {"w": BROKEN, "repairMachines": named} | STOPPED, expected)


SICK = {"etcd_healthy": False}
EXPENDABLE = SICK | {"etcd_safe_to_remove_names": ("cp-1",)}
HELD_UP = {"health_problems": ("a component is down",)}
QUORUM = {
    "healthy": ({}, None),
    "peer-is-down": ({"cp": "old rebooting old"} | TWO, ("quorum", "waiting for cp-2 to be available")),
    "peer-is-missing": ({"cp": "old old"}, ("quorum", "2 of 3 machines exist")),
    "settling": ({"cp": "old+updated old old"}, ("quorum", "in-place update of cp-1")),
    "rebooting": ({"cp": "old+rebooting old old"}, ("quorum", "cp-1 to come back")),
    "broken": ({"cp": BROKEN}, None),
    "etcd": ({"cp_pool": SICK}, ("quorum", "does not report etcd as healthy")),
    "held-up": ({"cp_pool": HELD_UP}, ("quorum", "a component is down")),
    "held-up-by-the-target": ({"cp": BROKEN, "cp_pool": HELD_UP}, None),
    "broken-and-etcd": ({"cp": BROKEN, "cp_pool": SICK}, ("quorum", "etcd")),
    "peers-are-healthy": ({"cp": BROKEN, "cp_pool": EXPENDABLE}, None),
    "other-is-expendable": (
        {"cp": BROKEN, "cp_pool": SICK | {"etcd_safe_to_remove_names": ("cp-2",)}},
        ("quorum", "etcd"),
    ),
    "ready-target-is-no-excuse": ({"cp": "old+unmet old old", "cp_pool": EXPENDABLE}, ("quorum", "etcd")),
    "no-node": ({"cp": "old+nodeless old old"}, ("quorum", "cp-1 has no Node")),
    "no-node-but-expendable": ({"cp": "old+nodeless old old", "cp_pool": EXPENDABLE}, None),
    "no-node-yet": ({"cp": "old+hostless old old", "cp_pool": EXPENDABLE}, ("quorum", "cp-1 has no Node")),
    "own-permit": ({"permits": [permit("cp-1")]}, None),
    "other-permit": ({"permits": [permit("cp-2", revoked=79)]}, ("quorum", "the permit for Machine cp-2")),
    "worker-permit": ({"w": OLD, "permits": [permit("w-old", 2)]}, None),
}


@pytest.mark.parametrize(("state", "expected"), **cases(QUORUM))
def test_control_plane_machine_gets_no_permit_unless_all_other_control_plane_machines_are_healthy(state, expected):
    check("cp", state, expected)


FIRST = ("order", "the control plane goes first")
UNSUPPORTED = {"cp_pool": None}
RETRY = {"w": DEGRADED, "records": [record("w", "w-1")]}
ORDER = {
    "outdated": ({"cp": OLD}, FIRST),
    "unavailable": ({"cp": "new new"}, FIRST),
    "pending": ({"cp_pool": {"pending_upgrade_message": "an upgrade"}}, FIRST),
    "unknown": ({"cp_pool": {"unknown_state_reasons": ("not granted",)}}, ("order", "cp has not settled: not granted")),
    "held-up": ({"cp_pool": HELD_UP}, ("order", "a component is down")),
    "etcd": ({"cp_pool": SICK}, ("order", "etcd health is not reported")),
    "workers-run": ({"scope": "workers"}, None),
    "other-run": ({"cp": OLD, "scope": "workers"}, ("new-run", f"{SUBMIT} --scope all")),
    "exempt": ({"cp": OLD, "scope": "workers", "cp_pool": {"is_exempt": True}}, FIRST),
    "unsupported": (UNSUPPORTED, None),
    "unsupported-moving": (UNSUPPORTED | {"cp": "deleting leaving rebooting"}, ("order", "(cp-1, cp-2, cp-3)")),
    "unsupported-updating": (UNSUPPORTED | {"cp": "new updated new"}, ("order", "in-place update of cp-2")),
    "unsupported-short": (UNSUPPORTED | {"run_state": {"control_plane_size": 5}}, ("order", "3 of 5")),
    "surplus-skips": ({"cp": OLD, "w": SURPLUS}, None),
    "broken-skips": ({"cp": OLD, "w": BROKEN}, None),
    "broken-beside-a-replacement": ({"cp": "old old", "w": BROKEN, "records": [record("cp")]}, FIRST),
    "degraded-waits": ({"cp": OLD, "w": DEGRADED}, FIRST),
    "failed-successor-goes-first": ({"cp": OLD, "w": DEGRADED, "records": [record("w", "w-1")]}, None),
    "failed-successor-beside-a-vacancy": (
        {"cp": "old old", "w": DEGRADED, "records": [record("w", "w-1")]},
        ("order", "2 of 3 machines"),
    ),
    "failed-successor-beside-a-queued-repair": (RETRY | {"cp": DEGRADED}, ("order", "(cp-1)")),
    "failed-successor-beside-unhealthy-etcd": (RETRY | {"cp": DEGRADED, "cp_pool": SICK}, ("order", "etcd health")),
    "failed-successor-beside-a-leaving-member": (RETRY | {"cp": "old+degraded leaving old"}, ("order", "(cp-1, cp-2)")),
    "broken-behind-an-allowed-removal": ({"w": BROKEN, "x": OLD, "allowed": "x"}, ("order", "x-1 goes first")),
    "degraded-blocks-the-budget": ({"cp": OLD, "w": DEGRADED} | SHARED, None),
    "degraded-beside-members": ({"cp": "leaving rebooting old", "w": DEGRADED} | SHARED, ("order", "(cp-1, cp-2)")),
    "degraded-beside-a-vacancy": ({"cp": "old old", "w": DEGRADED} | SHARED | TWO, ("order", "2 of 3 machines")),
    "degraded-beside-etcd": ({"cp_pool": SICK, "w": DEGRADED} | SHARED, ("order", "etcd health")),
    "degraded-beside-an-update": ({"cp": "updated old old", "w": DEGRADED} | SHARED | TWO, ("order", "update of cp-1")),
    "no-successor": ({"w": BROKEN, "w_pool": {"version": "v1.36.0"}}, ("version-skew", "v1.36.0")),
    "repair-first": ({"x": DEGRADED, "allowed": "x"} | TWO, ("order", "x-1 is unavailable and goes first")),
    "healthy-beside": ({"x": OLD, "allowed": "x"} | TWO, None),
    "unfilled-beside": (
        {"x": "", "x_pool": {"machine_sets": (machine_set("x-old", 1),), "replicas": 1}, "allowed": "x"} | TWO,
        None,
    ),
    "one-broken-at-a-time": ({"w": BROKEN, "x": BROKEN, "allowed": "x"}, ("order", "x-1 is unavailable and goes")),
    "no-data-beside": ({"w": BROKEN, "x": HOSTLESS, "allowed": "x"}, None),
    "data-behind-no-data": (
        {"cp": BROKEN, "x": HOSTLESS, "allowed": "x cp"},
        ("order", "cp-1 is unavailable and goes"),
    ),
    "no-window": ({"windows": "12:00 1m"}, ("no-window", "longest maintenance window")),
    "repair-needs-no-window": ({"w": BROKEN, "windows": "12:00 1m", "repair": True}, None),
    "broken-takes-its-turn-for-an-approval": (
        {"cp": OLD, "w": BROKEN, "canary": '{"": {"beforeWorkers": true}}'},
        FIRST,
    ),
}


@pytest.mark.parametrize(("state", "expected"), **cases(ORDER))
def test_healthy_worker_gets_no_permit_before_its_turn_in_the_rollout_order(state, expected):
    check("w", state, expected)


@pytest.mark.parametrize(
    ("state", "ahead"),
    [({"x": DEGRADED}, "x-1 is unavailable and goes first"), ({"w": DEGRADED, "x": OLD}, "x-1 goes first")],
)
def test_worker_behind_an_allowed_removal_is_also_held_by_an_outdated_control_plane(state, ahead):
    found = reasons("w", state | {"cp": OLD, "allowed": "x"})
    assert [each.text for each in found if each.rule == "order"] == [ahead, FIRST[1]]


REPAIR_RUN = {
    "alone": ({}, None),
    "ignores-the-order-and-the-budget": ({"cp": OLD, "x": "hostless new new"}, None),
    "one-at-a-time": ({"x": HOSTLESS, "w": HOSTLESS, "allowed": "x"}, ("order", "x-1 goes first")),
    "needs-a-successor": ({"w_pool": {"version": "v1.36.0"}}, ("version-skew", "v1.36.0")),
}


@pytest.mark.parametrize(("state", "expected"), **cases(REPAIR_RUN))
def test_repair_run_replaces_the_order_and_the_budget_but_keeps_the_other_holds(state, expected):
    check("w", {"w": BROKEN, "repair": True} | state, expected)


def pinned(template, uid="uid-w"):
    return {"run_state": {"pinned_pools": {uid: PinnedPool("MachineDeployment", "w", WORKERS, 1, 3, None, template)}}}


CHANGED = ("new-run", f"changed during this run; next: start a run: {SUBMIT}")
TEMPLATES = {
    "same": ("w", pinned("b"), None),
    "changed": ("w", pinned("a"), CHANGED),
    "new-pool": ("w", pinned("b", "other"), CHANGED),
    "topology": ("w", pinned("a") | {"w_pool": {"is_topology_managed": True}}, None),
    "only-a-broken-one-is-outdated": ("w", pinned("a") | {"w": "old+broken new new"}, None),
    "control-plane": ("cp", pinned("a"), None),
}


@pytest.mark.parametrize(("pool", "state", "expected"), **cases(TEMPLATES))
def test_workers_get_no_permit_if_their_machine_template_changed_during_the_run(pool, state, expected):
    check(pool, state, expected)


EARLIER = ("budget", "an earlier permit of this pool")
STRANDED = {"cp": "old+v1.34 old+v1.34 old+v1.34", "w": "new new"} | SHARED
BUDGET = {
    "successor-is-missing": ("w", {"w": "old old", "w_pool": sets(2, 1)}, ("budget", "waiting for a replacement")),
    "successor-is-starting": ("w", {"w": "old old just-ready"} | TWO, ("budget", "waiting for w-3")),
    "rebooting": ("w", {"w": "old+rebooting old old"}, ("budget", "w-1 is not stable, and must first recover")),
    "still-deleting": ("w", {"w": "old+deleting old old new"}, ("budget", "waiting for w-1 to be deleted")),
    "own-unavailability": ("w", {"w": DEGRADED}, None),
    "own-unavailability-is-not-named": (
        "w",
        {"w": DEGRADED, "x": "rebooting new new"},
        ("budget", "the budget of 1 is in use by MachineDeployment x"),
    ),
    "degraded-beside-starting": ("w", {"w": "old+degraded old just-ready"}, ("budget", "waiting for w-3")),
    "update-beside-surplus": ("w", {"w": "old old new updating"}, ("budget", "in-place update of w-4")),
    "earlier-permit": ("w", {"permits": [permit("w-old", 1, revoked=1)]}, EARLIER),
    "permit-of-another-set": ("w", {"w": "old old new", "permits": [permit("w-new", 0, revoked=1)]}, EARLIER),
    "surplus-no-more": ("w", {"w": SURPLUS, "permits": [permit("w-new", 2, revoked=1)]}, EARLIER),
    "other-pool": ("w", {"x": "rebooting new new"}, ("budget", "the budget of 1 is in use by MachineDeployment x")),
    "other-pool-of-two": ("w", {"x": "rebooting new new"} | TWO, None),
    "healthy-orphan": ("w", {"x": "new new new orphaned"}, None),
    "one-orphan-of-two": ("w", {"x": "new new new orphaned+off"} | TWO, None),
    "orphans": (
        "w",
        {"x": "new new new orphaned+deleting orphaned+off"} | TWO,
        ("budget", "in use by x-4, x-5"),
    ),
    "other-scope": ("cp", {"w": "rebooting new new orphaned+off"}, None),
    "shared": ("cp", {"w": "rebooting new new"} | SHARED, ("budget", "in use by MachineDeployment w")),
    "degraded-member": ("cp", {"cp": DEGRADED} | SHARED, None),
    "cycle": ("cp", STRANDED, ("cycle", f"for each scope: {SUBMIT} --budget-scope scope; or as a last resort, permit")),
    "cycle-names-the-pool": ("cp", STRANDED, ("cycle", "MachineDeployment w lacks a machine")),
    "repair-in-this-run": ("cp", {"w": BROKEN} | SHARED, ("budget", "MachineDeployment w")),
    "two-repairs-in-a-budget-of-two": (
        "w",
        {"w": "old+degraded old+degraded old"} | TWO,
        ("repair-after", "last copy"),
    ),
    "two-repairs-in-a-budget-of-one": ("w", {"w": "old+degraded old+degraded old"}, ("budget", "the budget of 1")),
    "healthy-beside-a-repair": ("w", {"w": "old old degraded"} | TWO, ("budget", "waiting for w-3")),
    "reboot-outside-the-run": (
        "cp",
        {"w": "old+rebooting old old", "scope": "control-plane"} | SHARED,
        ("budget", "w"),
    ),
}


@pytest.mark.parametrize(("pool", "state", "expected"), **cases(BUDGET))
def test_removal_is_held_when_unavailability_budget_is_used_up(pool, state, expected):
    check(pool, state, expected)


def test_budget_of_the_control_plane_is_capped_at_the_members_that_etcd_can_lose():
    found = reasons("cp", {"cp": "old rebooting rebooting"} | TWO)
    assert [each.text for each in found if each.rule == "budget"] == [
        "the budget of 1 is in use by TalosControlPlane cp"
    ]


ANNOTATE = "kubectl -n default annotate machines.cluster.x-k8s.io {} cluster.x-k8s.io/delete-machine"
MARK, UNMARK = ANNOTATE.format("w-4") + "=true", ANNOTATE.format("w-1") + "-"


@pytest.mark.parametrize(("first", "commands"), [("new", (MARK,)), ("marked", (MARK, UNMARK))])
def test_scale_down_that_would_keep_a_worker_that_is_down_is_held_until_that_worker_is_marked(first, commands):
    poll = make_poll(w=f"{first} new new off")
    poll = with_gate(poll, replace(poll.snapshot.gate, held_pools=ScaleDownGatedPools(("w",))))
    pool = pool_of(poll, "w")
    (removal,) = predict_removals(poll, pool)
    hold = next(find_holds(PermitRequest(poll, pool, removal)))
    assert (hold.rule, hold.text) == ("delete-machine", "it would go instead of w-4, which is down")
    assert [each.commands for each in hold.remedies] == [commands]
    assert hold.remedies[0].loss is Risk.DATA


VACANT = {"w": "new new", "records": [record("w")]}
WORKERS_SOAK, CP_SOAKS = ({"canary": f'{{"{key}": {{"soak": "10m"}}}}'} for key in ("workers/w", "control-plane"))
ALLOWED = {"w": OLD, "allowed": "w"}
OPEN_RECORD = ("replacement", "the replacement of w-0 is open, and waits for a new Machine")
OPENED = {"w": OLD, "overrides": [override("MachineDeployment", "w")]}
UPGRADE = {"cp": STRANDED["cp"], "records": [record("w", "w-1")]} | WORKERS_SOAK
ROLLS = ("replacement", "MachineDeployment w is open and rolls")
W1_FIRST = ("replacement", "the replacement of w-1 comes first")
FAILED_TWICE = {"cp": DEGRADED, "w": DEGRADED, "records": [record("cp", "cp-1"), record("w", "w-1")], "canary": SOAK}
UNLESS_W1 = "which may have the last copy of some data unless the storage of w-1 works"
UNLESS_W1 += " (etcd must have its quorum without that machine)"
REPLACEMENTS = {
    "failed-successors": ("cp", FAILED_TWICE, ("repair-after", "cp-1 may hold the last copy")),
    "other-successor-is-up-to-date": ("cp", FAILED_TWICE | {"w": "degraded old old"}, ("replacement", "w-1 is open")),
    "other-successor-is-permitted": (
        "cp",
        FAILED_TWICE | {"permits": [permit("w-old", 2, revoked=1)]},
        ("replacement", "w-1 is open"),
    ),
    "repair-that-opens-another": ("cp", FAILED_TWICE | {"records": [record("w", "w-1")]}, ("replacement", "w-1 is")),
    "no-soak": ("cp", VACANT, None),
    "soak-there": ("cp", VACANT | WORKERS_SOAK, OPEN_RECORD),
    "soak-here": ("cp", VACANT | CP_SOAKS, OPEN_RECORD),
    "two-may-be-open": ("cp", VACANT | WORKERS_SOAK | TWO, None),
    "soaking-is-a-wait": ("cp", {"records": [record("w", "w-1")], "canary": '{"": {"soak": "1000h"}}'}, None),
    "broken-member": ("cp", VACANT | WORKERS_SOAK | {"cp": BROKEN}, ("repair", "cp-1 may hold the last copy")),
    "same-plan-no-soak": ("cp", ALLOWED, None),
    "same-plan-soak-there": ("cp", ALLOWED | WORKERS_SOAK, W1_FIRST),
    "same-plan-soak-here": ("cp", ALLOWED | CP_SOAKS, W1_FIRST),
    "same-plan-two": ("cp", ALLOWED | CP_SOAKS | TWO, None),
    "counted-once": ("cp", ALLOWED | CP_SOAKS | TWO | {"permits": [permit("w-old", 2)]}, None),
    "third": ("cp", ALLOWED | CP_SOAKS | TWO | {"x": "new new", "records": [record("x")]}, W1_FIRST),
    "never-ready-successor": (
        "cp",
        UPGRADE | {"w": HOSTLESS, "records": [record("w", "w-1", successor_was_ready=False)]},
        None,
    ),
    "broken-successor": ("cp", UPGRADE | {"w": BROKEN}, ("cycle", f"starting with cp-1, {UNLESS_W1}: {OPEN} cp-1 ")),
    "rebooting-successor": ("cp", UPGRADE | {"w": "old+rebooting old old"}, ("replacement", "w-1 is open")),
    "up-to-date-successor": (
        "cp",
        UPGRADE | {"w": "hostless old old", "records": [record("w", "w-1", successor_was_ready=False)]},
        ("replacement", "w-1 is open"),
    ),
    "open-pool-soak-there": ("cp", OPENED | WORKERS_SOAK, ROLLS),
    "open-pool-soak-here": ("cp", OPENED | CP_SOAKS, ROLLS),
    "open-pool-no-soak": ("cp", OPENED, None),
    "open-pool-two": ("cp", OPENED | CP_SOAKS | TWO, None),
    "open-pool-counted-once": ("cp", OPENED | CP_SOAKS | TWO | {"w": "old old", "records": [record("w")]}, None),
    "open-pool-is-done": ("cp", OPENED | CP_SOAKS | {"w": "new new new"}, None),
    "open-pool-is-paused": (
        "cp",
        OPENED | CP_SOAKS | {"w_pool": {"paused_object_names": ("MachineDeployment w",)}},
        None,
    ),
    "open-pool-is-blocked": ("cp", OPENED | CP_SOAKS | {"cp": STRANDED["cp"], "w": "old old"}, None),
    "open-pool-and-broken-member": ("cp", OPENED | CP_SOAKS | {"cp": BROKEN}, None),
    "open-pool-and-broken-worker": ("x", OPENED | WORKERS_SOAK | {"x": BROKEN}, ROLLS),
    "exempt-pool": ("w", {"cp": OLD, "cp_pool": {"is_exempt": True}, "w": BROKEN} | WORKERS_SOAK, None),
    "scale-down": ("w", {"w": "old old old old", "canary": SOAK}, ("scale-down", f"can lose their data: {OPEN} w-1 ")),
    "surge": (
        "w",
        {"w": "old old old new", "canary": SOAK},
        ("scale-down", "set replicas of MachineDeployment w to 4 in git"),
    ),
    "scale-down-of-two": ("w", {"w": "old old old old", "canary": SOAK} | TWO, None),
    "scale-down-no-soak": ("w", {"w": "old old old old"}, None),
}


@pytest.mark.parametrize(("pool", "state", "expected"), **cases(REPLACEMENTS))
def test_unfinished_replacement_blocks_the_next_permit_when_a_soak_time_is_configured(pool, state, expected):
    check(pool, state, expected)


KINDS = {"no-data": HOSTLESS, "broken": BROKEN, "degraded": DEGRADED, "surplus": SURPLUS, "healthy": OLD}
OPEN_ELSEWHERE = {"x": "just-ready new new new", "records": [record("x", "x-1")], "canary": SOAK}
APPLIES_TO = {
    "order": ({"cp": OLD}, "order", "degraded healthy"),
    "budget": ({"x": "hostless new new"}, "budget", "degraded healthy"),
    "window": ({"windows": "12:00 1m"}, "no-window", "broken degraded surplus healthy"),
    "replacement": (OPEN_ELSEWHERE, "replacement", "broken degraded surplus healthy"),
    "template": (pinned("a"), "new-run", "broken degraded healthy"),
    "successor": ({"w_pool": {"version": "v1.36.0"}}, "version-skew", "no-data broken degraded surplus healthy"),
    "no-new-set": ({"w_pool": {"machine_sets": (machine_set("w-old", 3),)}}, "order", " ".join(KINDS)),
}


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize(("state", "rule", "held"), **cases(APPLIES_TO))
def test_each_blocking_rule_withholds_permits_only_from_machines_in_the_health_states_that_it_covers(
    state, rule, held, kind
):
    check("w", {"w": KINDS[kind]} | state, (rule, "") if kind in held.split() else None)


def test_with_hooks_only_one_machine_is_replaced_at_a_time_even_if_the_budget_allows_more():
    state = {"w": "old old old old", "hooks": '{"": {"afterMachine": ["purge"]}}'} | TWO
    check("w", state, ("scale-down", "allow 1 at a time"))


def test_run_of_the_workers_offers_a_whole_run_if_the_control_plane_changed_too():
    poll = make_poll(cp=OLD, w=OLD, scope="workers", **pinned("a"))
    pool = pool_of(poll, "w")
    (hold,) = template_change_holds(PermitRequest(poll, pool, predict_removals(poll, pool)[0]))
    assert "--scope workers" not in hold.remedies[0].command


def test_scale_down_does_not_ask_to_mark_a_worker_of_another_machine_set():
    poll = make_poll(w="new new new off")
    poll = with_gate(poll, replace(poll.snapshot.gate, held_pools=ScaleDownGatedPools(("w",))))
    pool = pool_of(poll, "w")
    (removal,) = predict_removals(poll, pool)
    poll = with_machine(poll, "w-4", machine_set_uid="uid-w-old")
    assert [hold.rule for hold in availability_loss_holds(PermitRequest(poll, pool, removal))] == ["budget"]

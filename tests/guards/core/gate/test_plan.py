"""Which removals one poll allows across all pools, and when a run can make no further progress."""

import pytest

from guards.core.gate.plan import PoolGatePlan, all_holds, current_set_names, is_in_step, permits_to_grant, plan
from guards.core.observations import WorkflowState
from guards.core.outcomes import PreconditionOutcome, ProbeResults, Status
from guards.core.replacements import Departure
from guards.core.rollout.rules.dead_ends import find_permanent_blocker
from guards.core.rollout.rules.outlook import has_permits_or_hooks_left, has_repairs
from guards.core.verdict import Finding
from guards.shared.preconditions import Probe
from tests.support.core.builders import CP, WORKERS
from tests.support.gate.polls import OLD, SOAK, cases, machine_set, make_poll, override, permit, record, sets
from tests.support.gate.preconditions import with_results

BROKEN, DEGRADED = "old+broken old old", "old+degraded old old"
BOTH = {"w": OLD, "x": OLD}
PARKED = {"w_pool": {"paused_object_names": ("MachineDeployment w",)}}
SUSPENDED = {"run_state": {"workflow": WorkflowState(is_suspended=True)}}
HOLD = {"cluster": {"rollout_annotations": {"capi-rollout/hold": "maintenance"}}}
TWO_OLD_SETS = {
    "machine_sets": (machine_set("w-old", 1), machine_set("w-new", 2, is_outdated=True), machine_set("w-next", 0))
}
APPROVAL = '{"": {"afterFirstMachine": true}}'

PLANS = {
    "up-to-date": ({}, []),
    "watch-mode": ({"cp": OLD, "enforce": False}, []),
    "control-plane-first": ({"cp": OLD, "w": OLD}, [("cp", "cp-1", None), ("w", "", "order")]),
    "one-pool-at-a-time": (BOTH, [("w", "w-1", None), ("x", "", "budget")]),
    "worker-order": (BOTH | {"workerOrder": "x"}, [("x", "x-1", None), ("w", "", "budget")]),
    "budget-of-two": (BOTH | {"maxConcurrentUnavailable": 2}, [("w", "w-1", None), ("x", "x-1", None)]),
    "two-down-use-a-budget-of-two": (
        BOTH | {"w": "old rebooting rebooting", "maxConcurrentUnavailable": 2},
        [("w", "", "budget"), ("x", "", "budget")],
    ),
    "repair-first": (BOTH | {"x": DEGRADED}, [("w", "", "order"), ("x", "x-1", None)]),
    "two-broken-need-names": ({"w": BROKEN, "x": BROKEN}, [("w", "", "repair"), ("x", "", "repair")]),
    "two-broken-in-a-pool": ({"w": "old+broken broken new", "w_pool": TWO_OLD_SETS}, [("w", "", "repair")]),
    "open-pool-uses-the-budget": (
        BOTH | {"overrides": [override("MachineDeployment", "x")]},
        [("w", "", "budget"), ("x", "", "override")],
    ),
    "open-pool-uses-only-one": (
        BOTH | {"overrides": [override("MachineDeployment", "x")], "maxConcurrentUnavailable": 2},
        [("w", "w-1", None), ("x", "", "override")],
    ),
    "parked-pool-is-overtaken": (BOTH | PARKED, [("w", "", "paused"), ("x", "x-1", None)]),
    "pending-pool-is-overtaken": (
        BOTH | {"w_pool": {"pending_upgrade_message": "an upgrade", "version": "v1.34.0"}},
        [("w", "", "order"), ("x", "x-1", None)],
    ),
    "approval-for-one-of-two": (
        {"w": "old+hostless degraded new", "w_pool": TWO_OLD_SETS | {"replicas": 2}, "canary": APPROVAL},
        [("w", "", "approval")],
    ),
    "deliberate-wait": ({"w": OLD} | SUSPENDED, [("w", "", "suspended")]),
}


@pytest.mark.parametrize(("state", "expected"), **cases(PLANS))
def test_each_outdated_pool_is_either_allowed_a_removal_or_given_a_reason_to_wait(state, expected):
    turns = plan(make_poll(**state))
    assert [
        (t.pool.name, " ".join(map(str, t.allowed_removals)), t.blocking_finding and t.blocking_finding.rule)
        for t in turns
    ] == expected


def test_each_of_a_pools_two_pending_machine_removals_gets_its_own_reason_for_waiting():
    (turn,) = plan(make_poll(w="old+hostless hostless new", w_pool=TWO_OLD_SETS, **SUSPENDED))
    assert [(each.rule, each.delayed_machines_text) for each in turn.waits] == [
        ("suspended", "w-1"),
        ("suspended", "w-2"),
    ]
    assert turn.blocking_finding.text == turn.waits[0].text


def test_too_short_maintenance_window_does_not_end_a_run_whose_workflow_is_suspended():
    pool = TWO_OLD_SETS | {"replicas": 2}
    (turn,) = plan(make_poll(w="old+hostless degraded new", w_pool=pool, windows="12:00 1m", **SUSPENDED))
    assert turn.blocking_finding.rule == "no-window"
    assert len(turn.waits) == 1
    assert turn.ends_run is False


WANTED = {
    "own-step": ({"cp": OLD}, CP, [permit("cp-1")]),
    "earlier-step": ({"cp": OLD}, WORKERS, [permit("cp-1")]),
    "later-step": ({"w": OLD}, CP, []),
    "free-in-any-step": ({"w": BROKEN}, CP, [permit("w-old", 2)]),
}


@pytest.mark.parametrize(("state", "step", "permits"), **cases(WANTED))
def test_control_plane_step_permits_removing_a_worker_only_if_that_worker_is_broken(state, step, permits):
    assert list(permits_to_grant(make_poll(**state), step)) == permits


def test_gate_looks_up_the_current_machine_set_only_for_worker_pools_that_have_a_permit():
    assert current_set_names(make_poll(**BOTH), [permit("cp-1"), permit("x-old", 2)]) == {"x": "x-new"}


WORK = {
    "none": ({"w": "broken new new"}, False, False),
    "healthy": ({"w": OLD}, True, False),
    "surplus": ({"cp": "new new new new"}, True, True),
    "outdated-and-down": ({"w": "old+rebooting old old"}, True, True),
    "up-to-date-and-down": ({"w": "old old rebooting"}, True, False),
    "deleting": ({"w": "old+deleting+rebooting old old"}, True, False),
    "other-scope": ({"w": BROKEN, "scope": "control-plane"}, False, False),
}


@pytest.mark.parametrize(("state", "work", "repairs"), **cases(WORK))
def test_run_has_work_left_while_a_pool_in_its_scope_needs_a_machine_removed_or_repaired(state, work, repairs):
    poll = make_poll(**state)
    assert (has_permits_or_hooks_left(poll), has_repairs(poll)) == (work, repairs)


RESTORED = {"run_state": {"backup_restore_evidence": "Machines"}}
UPGRADE = {"cp": "old+v1.34 old+v1.34 old+v1.34", "w": "new new"}
REPLACED_AGAIN = {"w": "old+broken new new", "records": [record("w", "w-1")], "scope": "control-plane", "canary": SOAK}
OF_CP, OF_W = "TalosControlPlane cp", "MachineDeployment w"
DEAD_ENDS = {
    "done": ({}, WORKERS, None),
    "watch-mode": (UPGRADE | {"scope": "workers", "enforce": False}, WORKERS, None),
    "waiting-helps": ({"w": "old old rebooting"}, WORKERS, None),
    "final": ({"w": OLD} | RESTORED, WORKERS, ("new-run", OF_W)),
    "final-while-replacing": ({"w": "old old rebooting"} | RESTORED, WORKERS, ("new-run", OF_W)),
    "later-step": ({"w": OLD} | RESTORED, CP, None),
    "free-removal-first": ({"cp": OLD, "w": "old+hostless old old", "windows": "12:00 1m"}, CP, None),
    "behind-a-parked-pool": (BOTH | PARKED | {"windows": "12:00 1m"}, WORKERS, ("no-window", "MachineDeployment x")),
    "hold": ({"w": OLD} | HOLD, WORKERS, ("hold", OF_W)),
    "hold-after-the-current-machine": ({"w": "old old", "w_pool": sets(2, 1)} | HOLD, WORKERS, None),
    "hold-beside-a-blocked-replica": (UPGRADE | HOLD, CP, ("hold", OF_CP)),
    "blocked-replica": (UPGRADE | {"scope": "workers"}, WORKERS, ("new-run", "")),
    "blocked-replica-in-this-run": (UPGRADE | SUSPENDED, WORKERS, None),
    "successor-of-another-run": (REPLACED_AGAIN, CP, ("new-run", OF_W)),
    "own-pool-is-held-by-it": (REPLACED_AGAIN | {"cp": OLD}, CP, ("new-run", OF_W)),
    "own-pool-first": (REPLACED_AGAIN | {"cp": OLD, "canary": ""}, CP, None),
    "shared-budget": (
        {"cp": OLD, "w": BROKEN, "scope": "control-plane", "budgetScope": "cluster"},
        CP,
        ("new-run", OF_W),
    ),
    "successor-of-this-run": (REPLACED_AGAIN | {"scope": "all"} | SUSPENDED, CP, None),
    "no-successor": (REPLACED_AGAIN | {"records": []}, CP, None),
    "successor-is-rebooting": (REPLACED_AGAIN | {"w": "old+rebooting new new"}, CP, None),
}


@pytest.mark.parametrize(("state", "step", "expected"), **cases(DEAD_ENDS))
def test_run_ends_if_the_next_removal_is_blocked_by_something_that_waiting_cannot_resolve(state, step, expected):
    found = find_permanent_blocker(make_poll(**state), step)
    assert (found and (found.rule, found.subject)) == expected


def test_control_plane_only_run_suggests_scope_all_if_a_new_worker_must_be_replaced_again():
    submit = "capi-rollout submit --cluster homelab --cluster-namespace default --scope all"
    assert (
        find_permanent_blocker(make_poll(**REPLACED_AGAIN)).text_with_remedies
        == f"w-1 must be replaced first; next: start a run: {submit}"
    )


@pytest.mark.parametrize("rule", ["hold", "new-run", "version-skew", "cycle", "no-window", "scale-down"])
def test_pool_counts_as_permanently_blocked_if_waiting_cannot_fix_the_cause(rule):
    assert PoolGatePlan(make_poll().pools[0], (), (), Finding(rule, "a reason")).ends_run


@pytest.mark.parametrize(("successor", "due"), [("new+degraded", True), ("new+rebooting", False)])
def test_after_machine_hooks_may_run_once_the_new_machines_node_is_ready(successor, due):
    stored = [record("w", "w-1", departures_awaiting_hooks=(Departure("w-0"),))]
    poll = make_poll(w=f"{successor} new new", records=stored, hooks='{"": {"afterMachine": ["purge"]}}')
    assert (has_permits_or_hooks_left(poll), has_repairs(poll)) == (due, due)


@pytest.mark.parametrize(("revoked", "allowed"), [(10, ()), (80, ("cp-1",))])
def test_usable_permit_for_a_successor_holds_the_next_machine_at_the_poll_that_closes_its_record(revoked, allowed):
    earlier = {"records": [record("w", "w-1")], "permits": [permit("w-old", 2, revoked=revoked)]}
    poll = make_poll(cp=OLD, w=OLD, canary=SOAK, **earlier)
    assert tuple(each.name for each in permits_to_grant(poll, WORKERS)) == allowed


HEALTHY_THEN_BROKEN = {
    "w": "old broken new new",
    "w_pool": {
        "machine_sets": (machine_set("w-old", 1), machine_set("w-new", 3, is_outdated=True), machine_set("w-next", 0))
    },
}
HEALTHY_THEN_UNFILLED = {
    "w": OLD,
    "w_pool": {"machine_sets": (machine_set("w-old", 3), machine_set("w-old-too", 1), machine_set("w-new", 0))},
}
STALE_MEMBER = {"cp": "stale new new", "scope": "workers"}


def test_allowed_removal_holds_a_broken_machine_of_the_same_pool():
    (turn,) = plan(make_poll(**HEALTHY_THEN_BROKEN))
    assert ([each.key for each in turn.allowed_removals], turn.blocking_finding.text) == (["w-1"], "w-1 goes first")


@pytest.mark.parametrize(
    ("state", "rule", "allowed"), [({"windows": "12:00 1m"}, "no-window", []), ({"cp": OLD}, "order", ["w-old-too"])]
)
def test_later_write_gets_no_permit_if_the_controllers_first_one_is_held_for_good(state, rule, allowed):
    turn = plan(make_poll(**HEALTHY_THEN_UNFILLED, **state))[-1]
    assert (turn.blocking_finding.rule, [each.permit.name for each in turn.allowed_removals]) == (rule, allowed)


def without_template(**state):
    poll = make_poll(preconditions="references", **state)
    missing = PreconditionOutcome("missing-template", Status.FAILED, OF_W, "b", "it does not exist", "")
    return with_results(poll, ProbeResults(poll.now, {Probe.REFERENCES: (missing,)}))


def test_failed_precondition_explains_each_removal_that_waits_for_the_controllers():
    (turn,) = plan(without_template(**HEALTHY_THEN_BROKEN, **STALE_MEMBER))
    assert turn.blocking_finding.rule == "missing-template"
    assert [(each.pool, each.delayed_machines_text) for each in turn.waits] == [(OF_W, "w-1"), (OF_W, "w-2")]


@pytest.mark.parametrize(
    ("state", "rule"), [({"w": OLD} | HOLD, "hold"), ({"w": "old old rebooting"} | STALE_MEMBER, "unknown")]
)
def test_failed_precondition_explains_neither_an_operators_hold_nor_one_during_a_replacement(state, rule):
    (turn,) = plan(without_template(**state))
    assert (turn.blocking_finding.rule, turn.waits) == (rule, ())


def test_hold_for_a_deliberate_wait_has_the_key_of_that_wait():
    (turn,) = plan(make_poll(w=OLD, **SUSPENDED))
    assert turn.blocking_finding.key == "argo"


def test_all_holds_of_a_removal_take_only_the_pools_ahead_of_it_into_account():
    poll = make_poll(**BOTH, canary=SOAK)
    found = {t.pool.name: [each.rule for each in all_holds(poll, t.pool, t.removals[0])] for t in plan(poll)}
    assert found == {"w": [], "x": ["budget", "replacement"]}


IN_A_REPAIR_RUN = {
    "empty": ({"w": "old+hostless old old"}, True),
    "with-data": ({"w": BROKEN}, False),
    "member-first": ({"cp": BROKEN, "w": "old+hostless old old"}, False),
}


@pytest.mark.parametrize(("state", "expected"), **cases(IN_A_REPAIR_RUN))
def test_control_plane_step_of_a_repair_run_takes_only_an_empty_worker_and_only_after_the_members(state, expected):
    poll = make_poll(repair=True, **state)
    workers = plan(poll)[-1]
    assert is_in_step(poll, CP, workers.pool, workers.removals[0]) is expected


def test_turn_without_a_hold_does_not_end_the_run():
    (turn,) = plan(make_poll(w=OLD))
    assert turn.blocking_finding is None
    assert not turn.ends_run

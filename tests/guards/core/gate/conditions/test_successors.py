"""No worker is removed if Cluster API would not create its replacement."""

import pytest

from guards.core.gate.conditions.successors import (
    find_creation_blockers,
    successor_holds,
    unfinished_control_plane_holds,
)
from guards.core.gate.conditions.unfilled_replicas import unfilled_replica_holds
from guards.core.gate.machines.prediction import predict_removals
from guards.core.gate.machines.removals import Loss, Removal
from tests.support.core.builders import after
from tests.support.gate.polls import OLD, cases, machine_set, make_poll, permit, pool_of, record, sets

AHEAD = {"w_pool": {"version": "v1.36.0"}}
UNSUPPORTED = {"cp_pool": None}
SKEW = "version is v1.36.0, must not be newer than v1.35.1 of the control plane"
REFUSED = ("version-skew", SKEW)


def assert_findings(findings, expected):
    findings = list(findings)
    assert [each.rule for each in findings] == [rule for rule, _ in expected]
    for finding, (_, text) in zip(findings, expected, strict=True):
        assert text in finding.text_with_remedies


NO_SUCCESSOR = {
    "possible": ({}, []),
    "skew": (AHEAD, [REFUSED]),
    "skew-at-the-start": (AHEAD | {"run_state": {"started_at": after(0)}}, [REFUSED]),
    "repair": (AHEAD | {"w": "old+broken old old"}, [REFUSED]),
    "surplus": (AHEAD | {"w": "old new new new"}, []),
    "deleting-is-no-surplus": (AHEAD | {"w": "old new new deleting"}, [REFUSED]),
    "unfilled": ({"w": "old old", "w_pool": AHEAD["w_pool"] | sets(3, 0)}, []),
    "control-plane-upgrade": ({"cp": "v1.34 new new"}, [("order", "until the control plane has its new version")]),
    "pending-topology": (
        {"w_pool": {"pending_upgrade_message": "upgrade is pending", "version": "v1.34.0"}},
        [("order", "pending")],
    ),
    "no-new-set": (
        {"w_pool": {"machine_sets": (machine_set("w-old", 3),)}},
        [("order", "--overwrite; then check it: kubectl -n default describe machinedeployments.cluster.x-k8s.io w")],
    ),
    "unsupported": (UNSUPPORTED, []),
    "hosted": (UNSUPPORTED | AHEAD | {"cp": ""}, []),
    "unsupported-skew": (UNSUPPORTED | AHEAD | {"run_state": {"started_at": after(-60)}}, [REFUSED]),
    "unsupported-may-follow": (
        UNSUPPORTED | AHEAD | {"run_state": {"started_at": after(-59)}},
        [("order", f"start its upgrade: {SKEW}"), REFUSED],
    ),
    "oldest-member-counts": (
        UNSUPPORTED | {"cp": "new v1.9 new"},
        [("order", "different versions"), ("version-skew", "newer than v1.9.0")],
    ),
}


@pytest.mark.parametrize(("state", "expected"), **cases(NO_SUCCESSOR))
def test_worker_gets_no_removal_permit_if_cluster_api_could_not_create_its_replacement(state, expected):
    poll = make_poll(**{"w": OLD} | state)
    pool = pool_of(poll, "w")
    assert_findings(successor_holds(poll, pool, predict_removals(poll, pool)[0]), expected)


def test_control_plane_removal_is_not_blocked_by_the_check_that_a_replacement_can_be_created():
    poll = make_poll(cp=OLD)
    pool = pool_of(poll, "cp")
    assert list(successor_holds(poll, pool, predict_removals(poll, pool)[0])) == []


def reported(replicas, up_to_date=None):
    return {"cluster": {"control_plane_replicas": replicas, "control_plane_updated_count": up_to_date}}


UNFINISHED = {
    "at-rest": (reported(3, 3), []),
    "two-versions": ({"cp": "v1.34 new new"}, [("order", "different versions")]),
    "supported": (reported(5, 1) | {"cp_pool": {}}, []),
    "hosted": (reported(3, 1) | {"cp": ""}, []),
    "missing": (reported(3) | {"cp": "deleting new new"}, [("order", "2 of 3 machines exist")]),
    "fewer-than-before": ({"cp": "", "run_state": {"control_plane_size": 1}}, [("order", "0 of 1 machines exist")]),
    "scaled-down": (reported(3) | {"run_state": {"control_plane_size": 5}}, []),
    "rolling-out": (reported(3, 0), [("order", "0 of 3 machines are up to date")]),
}


@pytest.mark.parametrize(("state", "expected"), **cases(UNFINISHED))
def test_unfinished_rollout_of_an_unknown_control_plane_kind_is_detected_from_versions_and_counts(state, expected):
    assert_findings(unfinished_control_plane_holds(make_poll(**UNSUPPORTED | state)), expected)


def test_remedy_for_a_version_skew_is_a_commit():
    poll = make_poll(**AHEAD)
    assert_findings(
        find_creation_blockers(poll, pool_of(poll, "w")), [("version-skew", "version of MachineDeployment w in git")]
    )


def test_remedy_for_a_missing_machine_set_nudges_the_controller_before_checking_it():
    poll = make_poll(w=OLD, w_pool={"machine_sets": (machine_set("w-old", 3),)})
    pool = pool_of(poll, "w")
    (finding,) = successor_holds(poll, pool, predict_removals(poll, pool)[0])
    nudge, _ = finding.remedies[0].commands
    assert nudge.startswith("kubectl -n default annotate machinedeployments.cluster.x-k8s.io w ")


def vacated(seconds, pool="w"):
    return {"records": [record(pool, gone_at=after(-seconds))]}


REFILLS = {
    "still-deleting": ({"w": "old+broken old old+deleting"}, True),
    "just-vacated": (vacated(59), True),
    "unfilled-for-a-minute": (vacated(60), False),
    "just-vacated-after-another-pool": ({"records": [record("cp"), record("w", gone_at=after(-59))]}, True),
    "vacated-in-another-pool": (vacated(59, "cp"), False),
    "filled": ({"w": "old+broken old old old+deleting"}, False),
    "new-machine-would-go-first": (vacated(59) | {"w": "old old"}, False),
    "only-an-empty-machine-at-risk": ({"w": "old+hostless old old+deleting"}, False),
}


@pytest.mark.parametrize(("state", "held"), **cases(REFILLS))
def test_permit_for_an_unfilled_replica_waits_while_a_refill_could_turn_it_on_a_machine_with_data(state, held):
    poll = make_poll(**{"w": "old+broken old", "w_pool": sets(3, 0)} | state)
    unfilled = Removal(permit("w-old", 2), (), Loss.NOTHING)
    assert_findings(
        unfilled_replica_holds(poll, pool_of(poll, "w"), unfilled), [("order", "could then take w-1")] * held
    )


def test_control_plane_permit_waits_for_no_refill():
    poll = make_poll(cp="old+broken old old+deleting")
    pool = pool_of(poll, "cp")
    assert list(unfilled_replica_holds(poll, pool, predict_removals(poll, pool)[0])) == []

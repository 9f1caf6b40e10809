"""No worker is removed if Cluster API would not create its replacement."""

import pytest

from guards.core.gate.conditions.successors import no_successor, unfinished_control_plane
from guards.core.gate.machines.removals import removals
from tests.support.core.builders import after
from tests.support.gate.polls import OLD, cases, machine_set, make_poll, pool_of, sets

AHEAD = {"w_pool": {"version": "v1.36.0"}}
UNSUPPORTED = {"cp_pool": None}
SKEW = "version is v1.36.0, must not be newer than v1.35.1 of the control plane"
REFUSED = ("version-skew", SKEW)


def assert_findings(findings, expected):
    findings = list(findings)
    assert [each.rule for each in findings] == [rule for rule, _ in expected]
    for finding, (_, text) in zip(findings, expected, strict=True):
        assert text in finding.advised


NO_SUCCESSOR = {
    "possible": ({}, []),
    "skew": (AHEAD, [REFUSED]),
    "skew-at-the-start": (AHEAD | {"memory": {"started_at": after(0)}}, [REFUSED]),
    "repair": (AHEAD | {"w": "old+broken old old"}, [REFUSED]),
    "surplus": (AHEAD | {"w": "old new new new"}, []),
    "deleting-is-no-surplus": (AHEAD | {"w": "old new new deleting"}, [REFUSED]),
    "unfilled": ({"w": "old old", "w_pool": AHEAD["w_pool"] | sets(3, 0)}, []),
    "control-plane-upgrade": ({"cp": "v1.34 new new"}, [("order", "until the control plane has its new version")]),
    "pending-topology": ({"w_pool": {"pending": "upgrade is pending", "version": "v1.34.0"}}, [("order", "pending")]),
    "no-new-set": (
        {"w_pool": {"sets": (machine_set("w-old", 3),)}},
        [("order", "--overwrite; then check it: kubectl -n default describe machinedeployment w")],
    ),
    "unsupported": (UNSUPPORTED, []),
    "hosted": (UNSUPPORTED | AHEAD | {"cp": ""}, []),
    "unsupported-skew": (UNSUPPORTED | AHEAD | {"memory": {"started_at": after(-60)}}, [REFUSED]),
    "unsupported-may-follow": (
        UNSUPPORTED | AHEAD | {"memory": {"started_at": after(-59)}},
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
    assert_findings(no_successor(poll, pool, removals(poll, pool)[0]), expected)


def test_control_plane_removal_is_not_blocked_by_the_check_that_a_replacement_can_be_created():
    poll = make_poll(cp=OLD)
    pool = pool_of(poll, "cp")
    assert list(no_successor(poll, pool, removals(poll, pool)[0])) == []


def reported(replicas, up_to_date=None):
    return {"cluster": {"control_plane_replicas": replicas, "control_plane_up_to_date": up_to_date}}


UNFINISHED = {
    "at-rest": (reported(3, 3), []),
    "two-versions": ({"cp": "v1.34 new new"}, [("order", "different versions")]),
    "supported": (reported(5, 1) | {"cp_pool": {}}, []),
    "hosted": (reported(3, 1) | {"cp": ""}, []),
    "missing": (reported(3) | {"cp": "deleting new new"}, [("order", "2 of 3 machines exist")]),
    "fewer-than-before": ({"cp": "", "memory": {"control_plane_size": 1}}, [("order", "0 of 1 machines exist")]),
    "scaled-down": (reported(3) | {"memory": {"control_plane_size": 5}}, []),
    "rolling-out": (reported(3, 0), [("order", "0 of 3 machines are up to date")]),
}


@pytest.mark.parametrize(("state", "expected"), **cases(UNFINISHED))
def test_unfinished_rollout_of_an_unknown_control_plane_kind_is_detected_from_versions_and_counts(state, expected):
    assert_findings(unfinished_control_plane(make_poll(**UNSUPPORTED | state)), expected)

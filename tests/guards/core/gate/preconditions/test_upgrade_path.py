"""Edge cases of Kubernetes' version skew policy. ../conditions/test_preconditions.py covers what the gate permits."""

import pytest

from guards.core.gate.preconditions.versions import check_version_change, version_outcomes
from tests.support.gate.polls import NEW, cases, make_poll, pool_of

UPGRADING = "old+v1.34 new new"


def failures(pool, **state):
    poll = make_poll(**state)
    return list(version_outcomes(poll.snapshot, pool_of(poll, pool)))


SKIPS = {
    "numeric-order": (["v1.10.0", "v1.9.0"], "v1.11.0", "v1.10"),
    "no-patch-version": (["v1.35"], "v1.37", "v1.36"),
    "next-major": (["v2.0.0"], "v2.2.0", "v2.1"),
}


@pytest.mark.parametrize(("running", "wanted", "advised"), **cases(SKIPS))
def test_fix_for_a_skip_is_the_minor_version_after_the_oldest_running_one(running, wanted, advised):
    rule, _, fix = check_version_change(running, wanted)
    assert rule == "minor-skip"
    assert f"to {advised} in git" in fix


@pytest.mark.parametrize(("running", "wanted"), [([], "v1.35.0"), (["v1"], "v1.35.0"), (["v1.35.0"], "v1")])
def test_step_is_not_refused_if_either_minor_version_is_unknown(running, wanted):
    assert check_version_change(running, wanted) is None


KUBELETS = {
    "running": (UPGRADING, "v1.9", ["kubelet-skew"]),
    "deleting": (UPGRADING, "v1.9+deleting", []),
    "without-a-node": (UPGRADING, "v1.9+nodeless", []),
    "same-minor": (NEW, "v1.9", []),
}


@pytest.mark.parametrize(("cp", "w", "expected"), **cases(KUBELETS))
def test_old_kubelet_counts_only_if_it_keeps_running_through_a_minor_upgrade(cp, w, expected):
    assert [each.rule for each in failures("cp", cp=cp, w=w)] == expected


def test_old_kubelet_of_an_orphaned_worker_is_reported_without_a_pool():
    (only,) = failures("cp", cp=UPGRADING, w="v1.9+orphaned")
    assert "w-1 (v1.9.0, without a pool)" in only.message


@pytest.mark.parametrize(("pending", "expected"), [("", ["version-skew"]), ("upgrade is pending", [])])
def test_workers_may_lag_while_the_topology_controller_has_yet_to_upgrade_them(pending, expected):
    pool = {"version": "v1.34.0", "is_topology_managed": True, "pending_upgrade_message": pending}
    assert [each.rule for each in failures("w", w_pool=pool)] == expected

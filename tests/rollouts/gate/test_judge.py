"""Tests that the test oracle detects each kind of unsafe permit."""

import pytest

from tests.support.rollouts.harness import Cluster, Run


@pytest.mark.parametrize(
    ("changed", "floors", "objection"),
    [
        (["cp"], {"cp-1": None}, "does not hold the Lease"),
        (["cp"], {"cp-1": None, "cp-2": None}, "another control-plane machine"),
        (["a"], {"a-1": 0}, "costs 2"),
        (["a", "b"], {"a-1": 1, "b-1": 1}, "2 machines would be unavailable"),
        (["cp", "a"], {"a-1": 1}, "outdated or unsettled"),
    ],
)
def test_safety_checker_used_by_the_tests_reports_each_kind_of_unsafe_permit(changed, floors, objection):
    """Each RolloutPermit write in this test drops the previous permit, which still counts during the revocation grace
    period.
    """
    cluster = Cluster(*changed, workers={"a": 2, "b": 2})
    for name, floor in floors.items():
        record = cluster.machine(name) if floor is None else cluster.machine(name).owner
        entry = {"kind": record.kind, "name": record.name, "uid": record.uid, "generation": 1, "floor": floor}
        cluster.judge.written({"permits": [entry]}, Run(cluster).parameters)
    assert any(objection in violation for violation in cluster.judge.violations)


def test_safety_checker_detects_removals_without_a_permit_if_the_gate_is_off():
    cluster = Cluster("cp", "w", enforce=False)
    cluster.advance(200)
    assert [removal.permitted for removal in cluster.judge.removals.values()] == [False] * 6
    assert cluster.judge.peak > 1

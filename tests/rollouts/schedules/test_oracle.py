"""The findings that no counterexample of `test_defences` shows."""

from unittest.mock import patch

import pytest

from guards.core.invariants.check import Violation
from guards.simulator import faults
from guards.simulator.controllers.deployments import machine_sets_of
from tests.rollouts.schedules.catalogue import WORKERS
from tests.rollouts.schedules.cluster import HandoverCluster
from tests.rollouts.schedules.oracle import Sent
from tests.rollouts.schedules.play import play
from tests.rollouts.schedules.schedule import Schedule
from tests.support.simulator import permit_edits


def permit_a_worker(cluster: HandoverCluster) -> None:
    """Store a permit that never expires, and that the controller leaves unused."""
    old, pool = cluster.machine("a-1").owner, cluster.pool("a")
    entry = {"kind": old.kind, "name": old.name, "uid": old.uid, "generation": old.generation, "floor": 0}
    ties = {"a": machine_sets_of(cluster, pool)[-1].name}
    permit_edits.patch(cluster, permits=[entry | {"grantedAt": f"{cluster.now():%FT%TZ}"}], currentSets=ties)
    cluster.oracle.stored(Sent(cluster.seconds, "nobody", {"a": pool.template}))


def kinds(cluster: HandoverCluster) -> set[str]:
    return {finding.kind for finding in cluster.oracle.findings if not finding.excuse} - {"authority"}


@pytest.mark.parametrize(("age", "found"), [(9, set()), (11, {"order"})])
def test_workers_permit_is_out_of_order_once_the_run_must_know_of_the_control_planes_commit(age, found) -> None:
    cluster = HandoverCluster(Schedule(WORKERS))
    cluster.commit("cp")
    cluster.advance(age)
    permit_a_worker(cluster)
    assert kinds(cluster) == found


@pytest.mark.parametrize(("age", "found"), [(89, set()), (91, {"after-failure"})])
def test_permit_may_stay_valid_after_a_failure_only_for_its_lifetime(age, found) -> None:
    cluster = HandoverCluster(Schedule(WORKERS))
    permit_a_worker(cluster)
    faults.not_ready(cluster, "b-2")
    cluster.advance(age)
    assert kinds(cluster) == found


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("target", "effect", "found"),
    [
        ("guards.runner.gatekeeper.permits_to_grant", {"return_value": ()}, {"stuck"}),
        ("guards.runner.gatekeeper.permits_to_grant", {"side_effect": KeyError}, {"stuck", "bug"}),
        (
            "guards.runner.permit_writer.find_permit_violations",
            {"return_value": [Violation("budget", "")]},
            {"stuck", "bug"},
        ),
    ],
    ids=["no permit", "exception", "second check"],
)
def test_run_that_is_safe_only_because_it_does_nothing_is_a_violation(target, effect, found) -> None:
    with patch(target, **effect):
        assert {finding.kind for finding in play(Schedule(WORKERS)).violations} == found

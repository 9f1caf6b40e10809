"""Applying a commit's changes to a Snapshot to predict the cluster's state."""

from dataclasses import replace

from guards.core.model import Strategy
from tests.support.core.builders import CP, WORKERS, pool, snapshot
from workflows.gitops.changes.model import PoolChange
from workflows.plan.cluster_changes import apply_pool_changes

WHY = ("version v1.35.0 → v1.35.1",)


def test_machines_of_a_changed_pool_are_outdated_and_no_others() -> None:
    """Check that a commit outdates only the changed pool's machines.

    The replica count stays, and the pool gets a generation that no run has seen.
    """
    seen = snapshot(pools=(pool(CP, version="v1.35.0"), pool(WORKERS, generation=7, version="v1.35.0")))
    changes = {"version": "v1.35.1", "strategy": Strategy("OnDelete", None, None), "skipped_preflight_checks": ("All",)}
    written = pool(WORKERS, replicas=9, uid="", generation=0, **changes)
    after = apply_pool_changes(seen, [PoolChange("homelab", "default", written, "v1.35.0", WHY)])
    assert after.pools == (seen.pools[0], replace(seen.pools[1], generation=8, **changes))
    assert {machine.scope for machine in after.machines if machine.outdated_reasons == WHY} == {WORKERS}
    assert [replace(machine, outdated_reasons=()) for machine in after.machines] == list(seen.machines)


def test_commit_without_changes_leaves_the_predicted_cluster_state_unchanged() -> None:
    assert apply_pool_changes(snapshot(), ()) == snapshot()

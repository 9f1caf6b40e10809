"""A baseline is stored in the RolloutPermit, and must come back unchanged."""

from datetime import UTC, datetime

from guards.core.replacements import Cause, Replacement, ReplacementRecords
from guards.kube.permits import parse_replacement_records, serialize_replacement_records
from guards.workloads.baseline import read_node_baseline
from guards.workloads.reader import WorkloadReader
from tests.support.workloads import DRIVER, Listing, controller, node, pod

NOW = datetime(2026, 3, 2, 10, 0, 0, tzinfo=UTC)


def test_baseline_survives_the_rollout_permit():
    containers = [{"name": "main", "resources": {"limits": {"example.org/gpu": "1"}}}]
    model = controller("Deployment", "model", 3, 2, nodeSelector={"gpu": "yes"}, containers=containers)
    database = controller("Cluster", "db", volumes=[{"persistentVolumeClaim": {"claimName": "db-1"}}])
    pods = [pod(owner, "a") for owner in (DRIVER, model, database)]
    old = node("a", {"gpu": "yes"}, {"example.org/gpu": "2"}) | {"spec": {"unschedulable": True}}
    drivers = {"kind": "CSINode", "metadata": {"name": "a"}, "spec": {"drivers": [{"name": "topolvm.io"}]}}
    objects = [old, drivers, DRIVER, model, *pods]
    baseline = read_node_baseline(WorkloadReader(Listing(objects), NOW.replace(microsecond=7)), "a")
    assert [workload.name for workload in baseline.workloads] == ["driver", "db", "model"]

    record = Replacement(
        name="a",
        pool_key="workers/w",
        cause=Cause.PERMIT,
        opened_at=NOW,
        workload_baseline=baseline,
        has_passed_checks=True,
        passed_at=NOW,
        restart_counts={"shop/driver-b/main": 3},
        watched_until=NOW,
    )
    records = ReplacementRecords((record,), passed=(record,))
    assert parse_replacement_records({"status": serialize_replacement_records(records)}) == records


def test_digest_of_a_template_matches_the_one_in_stored_baselines():
    """With another digest, a DaemonSet would seem to have been updated, which excuses its missing pod."""
    baseline = read_node_baseline(WorkloadReader(Listing([node("a"), DRIVER, pod(DRIVER, "a")]), NOW), "a")
    assert baseline.workloads[0].node_selection_hash == "f9413961"

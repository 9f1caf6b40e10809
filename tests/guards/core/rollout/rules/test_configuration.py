"""Tests that preflight refuses unsafe cluster configurations, and that each message names the rule, the object and the
value seen.
"""

from dataclasses import replace

import pytest

from guards.core.model import Machine, Snapshot, Strategy
from guards.core.poll import Poll, may_be_starting
from guards.core.rollout.rules.requirements import check_configuration
from guards.core.rollout.rules.strategy import check_pool_strategy, resolve_machine_count
from guards.core.run_state import RunState
from tests.support.core.builders import (
    CLUSTER,
    CP,
    NOON,
    WORKERS,
    after,
    machine,
    old,
    parameters,
    pool,
    snapshot,
    starting,
)
from tests.support.messages import says

OLD = tuple(old(f"{stem}-{n}") for stem in ("cp", "w") for n in (1, 2, 3))


def make_poll(seen: Snapshot, **changes: object) -> Poll:
    return Poll(seen, RunState(started_at=NOON), parameters(**changes))


def found(seen: Snapshot, **changes: object) -> list[str]:
    return [str(finding) for finding in check_configuration(make_poll(seen, **changes))]


def only(seen: Snapshot, **changes: object) -> str:
    (finding,) = found(seen, **changes)
    return finding


@pytest.mark.parametrize(
    ("value", "up", "resolved"),
    [
        *((None, up, 9) for up in (True, False)),
        *((7, up, 7) for up in (True, False)),
        *(("12345", up, 12345) for up in (True, False)),
        *((text, True, None) for text in ("123456", "1000%", "50 percent", " 1", "1.5", "-1", "x50%", "")),
        *(("50%", True, 2), ("50%", False, 1)),
        *(("67%", True, 3), ("67%", False, 2)),
        *(("100%", True, 3), ("100%", False, 3)),
        *(("0%", True, 0), ("0%", False, 0)),
    ],
)
def test_max_surge_or_max_unavailable_as_integer_or_percentage_resolves_to_a_machine_count(
    value: int | str | None, up: bool, resolved: int | None
) -> None:
    """maxSurge is rounded up, maxUnavailable down."""
    assert resolve_machine_count(value, 3, 9, up=up) == resolved


@pytest.mark.parametrize(("surge", "value"), [(None, "absent"), (1, "is 1"), ("25%", "'25%'"), (False, "False")])
def test_control_plane_max_surge_other_than_zero_is_refused(surge: int | str | None, value: str) -> None:
    seen = snapshot(*OLD, pools=(pool(CP, strategy=Strategy("RollingUpdate", surge, None)), pool(WORKERS)))
    assert says(only(seen), "[max-surge]", "TalosControlPlane homelab-cp", value)


DEPLOYMENTS = {
    ("RollingUpdate", 0, 1): {},
    ("RollingUpdate", "0%", "34%"): {},
    ("RollingUpdate", 0, None): {},
    ("RollingUpdate", None, 1): {"max-surge": "absent (means 1) = 1 of 3"},
    ("RollingUpdate", "34%", "67%"): {"max-surge": "'34%' = 2 of 3", "max-unavailable": "'67%' = 2 of 3"},
    ("RollingUpdate", 1, None): {"max-surge": "1 = 1 of 3", "max-unavailable": "absent (means 0) = 0 of 3"},
    ("RollingUpdate", 1, 0): {"max-surge": "1 = 1 of 3", "max-unavailable": "0 = 0 of 3"},
    ("RollingUpdate", 0, "all"): {"max-unavailable": "'all'"},
    ("OnDelete", 1, 5): {"strategy": "OnDelete"},
}


@pytest.mark.parametrize("strategy", DEPLOYMENTS, ids=str)
def test_preflight_refuses_a_machine_deployment_unless_it_replaces_one_machine_at_a_time_without_surge(
    strategy: tuple[str, int | str | None, int | str | None],
) -> None:
    seen = snapshot(*OLD, pools=(pool(CP), pool(WORKERS, strategy=Strategy(*strategy))))
    for finding, (rule, value) in zip(found(seen), DEPLOYMENTS[strategy].items(), strict=True):
        assert says(finding, f"[{rule}]", "MachineDeployment homelab-workers", value)


def test_rollout_strategy_error_includes_the_path_of_the_offending_field() -> None:
    pools = [pool(WORKERS, strategy=Strategy(kind, 1, 2)) for kind in ("OnDelete", "RollingUpdate")]
    fields = [".".join(finding.field) for each in pools for finding in check_pool_strategy(each)]
    assert fields == ["type", "rollingUpdate.maxSurge", "rollingUpdate.maxUnavailable"]


def test_preflight_refuses_one_control_plane_replica_and_accepts_two_only_if_explicitly_allowed() -> None:
    def of(replicas: int, **changes: object) -> str:
        return "".join(found(snapshot(*OLD, pools=(pool(CP, replicas=replicas), pool(WORKERS))), **changes))

    assert says(of(1, allowTwoControlPlanes="true"), "[control-plane-size]", "homelab-cp", "replicas is 1")
    assert says(of(2), "[control-plane-size]", "replicas is 2")
    assert of(2, allowTwoControlPlanes="true") == of(3) == of(2, scope="workers") == ""


def test_run_is_refused_if_it_targets_a_control_plane_or_workers_that_the_cluster_lacks() -> None:
    workers, control_plane = snapshot(pools=(pool(WORKERS),)), snapshot(pools=(pool(CP),))
    for scope in ("all", "control-plane"):
        assert says(only(workers, scope=scope), "[has-pools]", "TalosControlPlane homelab-cp", "--scope workers")
    assert says(only(control_plane, scope="workers"), "[has-pools]", "Cluster homelab", "MachineDeployment")
    assert found(workers, scope="workers") == found(control_plane) == found(control_plane, scope="control-plane") == []


def test_poll_lists_the_paused_cluster_pools_and_machines_that_affect_the_run() -> None:
    pools = (
        pool(CP, paused_object_names=("TalosControlPlane homelab-cp",)),
        pool(WORKERS, paused_object_names=("MachineSet x", "MachineSet y")),
    )
    seen = snapshot(machine("w-1", paused=True), machine("w-2"), pools=pools, cluster=replace(CLUSTER, paused=True))
    workers = ["MachineSet x", "MachineSet y", "Machine w-1"]
    assert make_poll(seen).paused_objects == ("Cluster homelab", "TalosControlPlane homelab-cp", *workers)
    assert make_poll(seen, scope="workers").paused_objects == ("Cluster homelab", *workers)
    assert says(found(seen, scope="workers")[1], "[paused]", "MachineSet x", "cluster.x-k8s.io/paused-")


def test_preflight_refuses_to_roll_out_more_machine_deployments_at_once_than_the_budget_allows() -> None:
    extra = pool(WORKERS, name="extra", uid="uid-extra")
    seen = snapshot(*OLD, old("x-1", pool="extra"), pools=(pool(CP), pool(WORKERS), extra))
    assert says(only(seen), "[parallel-deployments]", "(homelab-workers, extra)", "1 allowed")
    assert found(seen, maxConcurrentUnavailable="2") == found(seen, scope="control-plane") == []


@pytest.mark.parametrize(
    ("replicas", "machines", "rolls"),
    [(0, (), False), (1, (), True), (0, (old("x-1", pool="extra"),), True)],
    ids=["empty for good", "its machine is gone", "its machine is on its way out"],
)
def test_machine_deployment_with_no_replicas_and_no_machines_does_not_count_as_a_parallel_rollout(
    replicas: int, machines: tuple[Machine, ...], rolls: bool
) -> None:
    extra = pool(WORKERS, name="extra", uid="uid-extra", replicas=replicas, unfinished_reasons=("an old set",))
    assert bool(found(snapshot(*OLD, *machines, pools=(pool(CP), pool(WORKERS), extra)))) is rolls


def test_machine_does_not_count_as_starting_if_it_is_outdated_or_older_than_the_rollout_timeout() -> None:
    seen = make_poll(snapshot(), workersTimeout="60m")
    assert may_be_starting(starting("w-4", after(-3599)), seen)
    assert not may_be_starting(starting("w-4", after(-3600)), seen)
    assert not may_be_starting(old("w-4", created_at=NOON), seen)


def test_preflight_refuses_to_roll_out_control_plane_and_workers_together_if_they_share_a_budget() -> None:
    assert says(only(snapshot(*OLD), budgetScope="cluster"), "[shared-budget]", "--budget-scope scope")
    assert found(snapshot(*OLD), budgetScope="cluster", scope="workers") == found(snapshot(*OLD)) == []
    assert found(snapshot(*OLD[:3]), budgetScope="cluster") == []


def test_preflight_refuses_the_run_if_the_stuck_after_parameter_exceeds_a_rollout_timeout() -> None:
    late = {"stuckAfter": "61m", "maxRemediations": "1"}
    control_plane, workers = found(snapshot(*OLD), **late)
    assert says(control_plane, "[stuck-after]", "1h1m", "control-plane (45m)")
    assert says(workers, "[stuck-after]", "workers (1h)")
    assert only(snapshot(*OLD[:3], pools=(pool(CP),)), **late) == control_plane


def test_preflight_refuses_a_cluster_with_the_hold_annotation_and_prints_the_command_to_remove_it() -> None:
    held = snapshot(*OLD, cluster=replace(CLUSTER, rollout_annotations={"capi-rollout/hold": ""}))
    assert says(
        only(held), "[hold]", "kubectl -n default annotate clusters.cluster.x-k8s.io homelab capi-rollout/hold-"
    )

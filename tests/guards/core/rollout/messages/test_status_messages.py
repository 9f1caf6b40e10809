"""Tests of suggested pause commands, of changes that end a run midway, and of how machine progress is tracked."""

from dataclasses import replace

import pytest

from guards.core.advice.remedies.pause_commands import pause_commands
from guards.core.checkpoint import with_values
from guards.core.gate.machines.pauses import unpaused_rolling_pools
from guards.core.model import Snapshot, Strategy
from guards.core.observations import LifecycleStage, Milestone, Progress
from guards.core.poll import Poll
from guards.core.rollout.advance import build_poll
from guards.core.rollout.rules.spec_changes import find_fatal_changes, spec_change_verdict
from guards.core.rollout.tracking.progress import lifecycle_stage_of, note_milestones
from guards.core.run_state import RunState
from guards.core.verdict import Verdict
from guards.shared.values import Ready
from tests.support.core.builders import (
    CLUSTER,
    CP,
    NOON,
    WORKERS,
    after,
    deleting,
    down,
    machine,
    make_run_state,
    old,
    parameters,
    pool,
    snapshot,
    starting,
)
from tests.support.messages import says


def test_pause_commands_cover_every_object_in_an_active_rollout() -> None:
    rolling = snapshot(old("cp-1"), deleting("w-1", outdated_reasons=()), machine("w-2"), machine("w-3"))
    pause = "cluster.x-k8s.io/paused=true --field-manager=flux-client-side-apply"
    assert pause_commands(rolling) == (
        f"kubectl -n default annotate taloscontrolplanes.controlplane.cluster.x-k8s.io homelab-cp {pause}",
        f"kubectl -n default annotate machinedeployments.cluster.x-k8s.io homelab-workers {pause}",
        "kubectl -n default annotate machinesets.cluster.x-k8s.io "
        f"-l cluster.x-k8s.io/deployment-name=homelab-workers {pause}",
    )
    assert pause_commands(snapshot(down("w-1"))) == ()


def test_paused_pool_does_not_count_as_being_rolled_out() -> None:
    paused = pool(WORKERS, paused_object_names=("MachineDeployment homelab-workers",))
    seen = snapshot(old("cp-1"), old("w-1"), pools=(pool(CP), paused))
    assert [each.name for each in unpaused_rolling_pools(seen)] == ["homelab-cp"]


def found(seen: Snapshot, **told: object) -> list[str]:
    """Return the findings that end a run which began with a healthy cluster and now sees this snapshot."""
    wanted = parameters(**told)
    began = build_poll(RunState(started_at=NOON), snapshot(), wanted).run_state
    return [str(each) for each in find_fatal_changes(build_poll(began, replace(seen, taken_at=after(9)), wanted))]


@pytest.mark.parametrize(
    ("seen", "facts"),
    [
        (snapshot(cluster=replace(CLUSTER, uid="another")), ("[identity]", "Cluster homelab", "recreated")),
        (snapshot(cluster=replace(CLUSTER, deleting=True)), ("[identity]", "Cluster homelab", "deleted")),
        (snapshot(pools=(pool(CP, deleting=True), pool(WORKERS))), ("[identity]", "homelab-cp", "deleted")),
        (snapshot(pools=(pool(CP),)), ("[identity]", "homelab-workers", "deleted")),
        (snapshot(pools=(pool(CP, replicas=5), pool(WORKERS))), ("[replicas]", "homelab-cp", "3 to 5")),
        (snapshot(pools=(pool(CP, strategy=Strategy("RollingUpdate", "0", None)), pool(WORKERS))), ("[strategy]",)),
    ],
)
def test_run_reports_a_deleted_cluster_or_pool_and_a_changed_replica_count_or_strategy(
    seen: Snapshot, facts: tuple[str, ...]
) -> None:
    (finding,) = found(seen)
    assert says(finding, *facts)


def test_run_for_only_the_control_plane_continues_when_the_control_plane_spec_changes() -> None:
    assert found(snapshot(pools=(pool(CP, generation=2),)), scope="control-plane") == []


def test_spec_change_during_a_run_makes_the_run_repeat_its_preflight_checks() -> None:
    new, held = pool(CP, generation=2), replace(CLUSTER, rollout_annotations={"capi-rollout/hold": "disk swap"})
    assert found(snapshot(cluster=held)) == []
    (said,) = found(snapshot(cluster=held, pools=(new, pool(WORKERS))))
    assert says(said, "[hold]", "disk swap")
    braked = replace(new, paused_object_names=("TalosControlPlane homelab-cp",))
    assert found(snapshot(pools=(braked, pool(WORKERS)))) == []


def test_failure_message_suggests_pause_commands_only_if_the_rollout_is_unsafe_to_continue() -> None:
    rolling = snapshot(old("w-1"), machine("w-2"), machine("w-3"))
    wanted = parameters()
    began = build_poll(RunState(started_at=NOON), rolling, wanted).run_state

    def last_word(seen: Snapshot) -> Verdict:
        poll = Poll(seen, began, wanted)
        return spec_change_verdict(list(find_fatal_changes(poll)), poll)

    scaled = pool(WORKERS, replicas=4)
    assert not last_word(replace(rolling, pools=(pool(CP), scaled))).pause_commands
    both = replace(scaled, strategy=Strategy("RollingUpdate", 0, "34%"))
    assert last_word(replace(rolling, pools=(pool(CP), both))).pause_commands
    leaving = replace(rolling, cluster=replace(CLUSTER, deleting=True))
    assert not last_word(leaving).pause_commands


def test_lifecycle_stages_of_a_machine_are_numbered_in_order_from_creation_to_deletion() -> None:
    way = (
        starting("w-1"),
        starting("w-1", infrastructure_ready=True),
        down("w-1"),
        machine("w-1"),
        deleting("w-1", ready_status=Ready.TRUE),
    )
    assert [lifecycle_stage_of(each) for each in way] == [0, 1, 2, 3, 4]


def test_time_of_last_progress_is_tracked_separately_for_the_control_plane_and_the_workers() -> None:
    run_state = RunState(started_at=NOON)
    for second, seen in enumerate(
        (
            (machine("w-1"), down("w-2"), old("cp-1")),
            (down("w-1"), machine("w-2"), deleting("cp-1")),
            (machine("w-1"), machine("w-2"), starting("cp-4")),
        )
    ):
        poll = Poll(replace(snapshot(), machines=seen, taken_at=after(second)), run_state, parameters())
        run_state = note_milestones(poll)
        run_state = with_values(run_state, last_polled_at=after(second))
    assert run_state.progress.milestones["uid-w-1"] == Milestone("w-1", WORKERS, LifecycleStage.READY, NOON)
    assert [
        (each.at, each.description)
        for each in (run_state.progress.last_progress_by_scope[CP], run_state.progress.last_progress_by_scope[WORKERS])
    ] == [
        (after(2), "cp-1 is gone, cp-4 created"),
        (after(1), "w-2 Ready"),
    ]


def test_restarted_pod_does_not_count_already_ready_machines_as_progress() -> None:
    """The Lease stores the lifecycle stage only of machines that are not Ready, so a restarted pod has no record of the
    Ready ones.
    """
    known = Progress(after(-600), "w-3 Ready")
    resumed = make_run_state(started_at=after(-900), last_progress_by_scope={CP: known, WORKERS: known})
    seen = snapshot(down("w-1"), machine("w-2"), machine("w-3"))
    found = note_milestones(Poll(seen, resumed, parameters())).progress.last_progress_by_scope
    assert found == {CP: known, WORKERS: Progress(NOON, "w-1 has a node")}
    later = note_milestones(
        Poll(seen, with_values(resumed, last_polled_at=after(-9)), parameters())
    ).progress.last_progress_by_scope
    assert later[CP] == Progress(NOON, "cp-1 Ready, cp-2 Ready, cp-3 Ready")

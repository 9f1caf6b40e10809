"""Tests of preflight's decisions, their precedence, and the content of each refusal."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.lease_state import LeaseState
from guards.core.model import MachineHealthCheck, Snapshot, Strategy
from guards.core.poll import Poll
from guards.core.rollout.advance import build_poll
from guards.core.rollout.preflight import check_step_start, preflight
from guards.core.run_state import RunState
from guards.core.verdict import Decision, Result
from guards.exits import Exit
from guards.shared.naming import HOLD_ANNOTATION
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
    old,
    parameters,
    pool,
    snapshot,
    starting,
)
from tests.support.messages import says


def ask(seen: Snapshot, newer_run: str = "", **changes: object) -> Result:
    wanted = parameters(**changes)
    poll = build_poll(RunState(started_at=seen.taken_at), seen, wanted)
    return preflight(poll, LeaseState(), newer_run or None, None)


OLD_CP = (old("cp-1"), old("cp-2"), old("cp-3"))
OLD_WORKERS = (old("w-1"), old("w-2"), old("w-3"))


def with_cp(**changes: object) -> tuple:  # type: ignore[type-arg]
    return (pool(CP, **changes), pool(WORKERS))


def with_workers(**changes: object) -> tuple:  # type: ignore[type-arg]
    return (pool(CP), pool(WORKERS, **changes))


def test_outdated_pool_starts_a_rollout_and_the_message_names_pool_and_versions() -> None:
    ending = ask(snapshot(*OLD_CP))
    assert (ending.decision, ending.exit) == (Decision.ROLL, Exit.DONE)
    assert says(ending.sentence, "TalosControlPlane homelab-cp", "3 of 3", "v1.35.0", "v1.35.1")


@pytest.mark.parametrize(("scope", "count"), [("all", 6), ("workers", 3)])
def test_preflight_succeeds_at_the_first_poll_if_the_cluster_is_already_up_to_date(scope: str, count: int) -> None:
    ending = ask(snapshot(), scope=scope)
    assert (ending.decision, ending.exit) == (Decision.CONVERGED, Exit.DONE)
    assert says(ending.sentence, "Cluster default/homelab", f"{count} machines")


def test_preflight_says_why_it_cannot_tell_whether_a_pool_is_up_to_date() -> None:
    assert says(
        ask(snapshot(pools=with_workers(unknown_state_reasons=("not granted",)))).sentence, "0 of 3", "not granted"
    )


def test_preflight_warns_about_storage_if_the_workers_have_no_readiness_gate_or_required_condition() -> None:
    assert says(ask(snapshot(*OLD_WORKERS)).sentence, "homelab-workers", "docs/storage.md")
    assert "storage.md" not in ask(snapshot(*OLD_WORKERS), requiredConditions="StorageSettled").sentence
    assert "storage.md" not in ask(snapshot(*OLD_WORKERS, pools=with_workers(has_readiness_requirements=True))).sentence


@pytest.mark.parametrize("machines", [OLD_CP, ()], ids=["roll", "converged"])
def test_preflight_mentions_missing_machine_deployments_only_if_the_run_includes_workers(
    machines: tuple,
) -> None:  # type: ignore[type-arg]
    seen = snapshot(*machines, pools=(pool(CP),))
    assert "no MachineDeployments" in ask(seen).sentence
    assert "no MachineDeployments" not in ask(seen, scope="control-plane").sentence


def test_preflight_of_a_workers_only_run_does_not_need_a_control_plane_object() -> None:
    assert ask(snapshot(pools=(pool(WORKERS),)), scope="workers").decision is Decision.CONVERGED


@pytest.mark.parametrize(("age", "decision"), [(29, Decision.ROLL), (30, Decision.CONVERGED)])
def test_preflight_treats_a_rollout_as_finished_only_once_all_machines_have_been_ready_for_30_seconds(
    age: int, decision: Decision
) -> None:
    fresh = machine("cp-1", ready_since=after(-age))
    assert ask(snapshot(fresh, machine("cp-2"), machine("cp-3"))).decision is decision


def test_preflight_ends_as_superseded_if_a_newer_run_exists_even_though_the_cluster_is_paused() -> None:
    ending = ask(snapshot(*OLD_CP, cluster=replace(CLUSTER, paused=True)), "capi-homelab-cp-1-g7", tcpGeneration="6")
    assert (ending.decision, ending.exit) == (Decision.SUPERSEDED, Exit.DONE)
    assert "capi-homelab-cp-1-g7" in ending.sentence


def test_preflight_succeeds_and_reports_bootstrapping_if_the_control_plane_is_not_initialised_yet() -> None:
    ending = ask(snapshot(*OLD_CP, cluster=replace(CLUSTER, control_plane_initialized=False)))
    assert (ending.decision, ending.exit) == (Decision.BOOTSTRAPPING, Exit.DONE)


SURGING = with_cp(strategy=Strategy("RollingUpdate", 1, None))
ORDER: dict[str, tuple[Snapshot, Decision]] = {
    "bootstrapping-before-refusals": (
        snapshot(*OLD_CP, pools=SURGING, cluster=replace(CLUSTER, control_plane_initialized=False)), Decision.BOOTSTRAPPING),
    "deleting-before-bootstrapping": (
        snapshot(*OLD_CP, cluster=replace(CLUSTER, deleting=True, control_plane_initialized=False)), Decision.REFUSED),
    "converged-with-a-surging-pool": (snapshot(pools=SURGING), Decision.CONVERGED),
    "converged-before-refusals": (
        snapshot(cluster=replace(CLUSTER, rollout_annotations={HOLD_ANNOTATION: "true"})), Decision.CONVERGED),
    "handover-to-the-last-machine": (
        snapshot(deleting("cp-2", outdated_reasons=()), down("cp-4", created_at=after(-60)), machine("cp-3")), Decision.ROLL),
    "starting-for-too-long": (snapshot(starting("w-4", after(-3600)), machine("w-2"), machine("w-3")), Decision.UNHEALTHY),
    "missing-beside-down": (snapshot(machine("cp-1"), down("cp-2")), Decision.UNHEALTHY),
}  # fmt: skip


@pytest.mark.parametrize("case", ORDER)
def test_preflight_decisions_follow_their_order_of_precedence(case: str) -> None:
    seen, decision = ORDER[case]
    assert ask(seen).decision is decision


@pytest.mark.parametrize("replicas", [5, 2])
def test_preflight_reports_a_pool_as_scaling_if_its_machine_count_differs_from_its_replicas(replicas: int) -> None:
    ending = ask(snapshot(pools=with_cp(replicas=replicas)))
    assert (ending.decision, ending.exit) == (Decision.SCALING, Exit.DONE)


def test_preflight_refuses_the_cluster_as_unhealthy_if_a_machine_is_down_and_nothing_is_rolling_out() -> None:
    ending = ask(snapshot(down("w-1"), machine("w-2"), machine("w-3")))
    assert (ending.decision, ending.exit) == (Decision.UNHEALTHY, Exit.REFUSED)
    assert "w-1" in ending.sentence


MORE_THAN_THAT = {
    "two-deleting": (deleting("w-1", outdated_reasons=()), deleting("w-2", outdated_reasons=()), machine("w-3")),
    "deleting-and-down": (deleting("w-1", outdated_reasons=()), down("w-2"), machine("w-3")),
    "two-gone": (machine("w-3"),),
    "gone-and-down": (down("w-2"), machine("w-3")),
    "gone-and-starting": (starting("w-4", after(-60)), machine("w-3")),
    "surplus": (deleting("w-0"), machine("w-1"), machine("w-2"), machine("w-3")),
}


@pytest.mark.parametrize("machines", MORE_THAN_THAT.values(), ids=MORE_THAN_THAT)
def test_preflight_starts_no_rollout_for_an_up_to_date_pool_with_extra_or_missing_machines(
    machines: tuple,
) -> None:  # type: ignore[type-arg]
    assert ask(snapshot(*machines)).decision in (Decision.SCALING, Decision.UNHEALTHY)


REFUSALS: dict[str, tuple[Snapshot, dict[str, object], str]] = {
    "cp-surge-absent": (snapshot(*OLD_CP, pools=with_cp(strategy=Strategy("RollingUpdate", None, None))), {}, "max-surge"),
    "cp-surge-1": (snapshot(*OLD_CP, pools=with_cp(strategy=Strategy("RollingUpdate", 1, None))), {}, "max-surge"),
    "cp-surge-0%": (snapshot(*OLD_CP, pools=with_cp(strategy=Strategy("RollingUpdate", "0%", None))), {}, "max-surge"),
    "cp-ondelete": (snapshot(*OLD_CP, pools=with_cp(strategy=Strategy("OnDelete", 0, None))), {}, "strategy"),
    "md-surge-absent": (
        snapshot(*OLD_WORKERS, pools=with_workers(strategy=Strategy("RollingUpdate", None, 1))), {}, "max-surge"),
    "md-surge-1%": (
        snapshot(*OLD_WORKERS, pools=with_workers(strategy=Strategy("RollingUpdate", "1%", 1))), {}, "max-surge"),
    "md-unavailable-2": (
        snapshot(*OLD_WORKERS, pools=with_workers(strategy=Strategy("RollingUpdate", 0, 2))), {}, "max-unavailable"),
    "md-unavailable-67%": (
        snapshot(*OLD_WORKERS, pools=with_workers(strategy=Strategy("RollingUpdate", 0, "67%"))), {}, "max-unavailable"),
    "md-unavailable-text": (
        snapshot(*OLD_WORKERS, pools=with_workers(strategy=Strategy("RollingUpdate", 0, "50 percent"))), {},
        "max-unavailable"),
    "md-ondelete": (snapshot(*OLD_WORKERS, pools=with_workers(strategy=Strategy("OnDelete", 0, 1))), {}, "strategy"),
    "cp-of-1": (snapshot(old("cp-1"), pools=with_cp(replicas=1)), {}, "control-plane-size"),
    "cp-of-2": (snapshot(old("cp-1"), old("cp-2"), pools=with_cp(replicas=2)), {}, "control-plane-size"),
    "cluster-paused": (snapshot(*OLD_CP, cluster=replace(CLUSTER, paused=True)), {}, "paused"),
    "cp-paused": (snapshot(*OLD_CP, pools=with_cp(paused_object_names=("TalosControlPlane homelab-cp",))), {}, "paused"),
    "set-paused": (snapshot(*OLD_WORKERS, pools=with_workers(paused_object_names=("MachineSet x",))), {}, "paused"),
    "machine-paused": (snapshot(old("cp-1", paused=True), old("cp-2"), old("cp-3")), {}, "paused"),
    "held": (snapshot(*OLD_CP, cluster=replace(CLUSTER, rollout_annotations={"capi-rollout/hold": "disk swap"})), {}, "hold"),
    "two-deployments": (
        snapshot(*OLD_WORKERS, *(old(f"x-{i}", pool="extra") for i in (1, 2, 3)),
                 pools=(pool(CP), pool(WORKERS), pool(WORKERS, name="extra", uid="uid-extra"))), {},
        "parallel-deployments"),
    "shared-budget": (snapshot(*OLD_CP, *OLD_WORKERS), {"budgetScope": "cluster"}, "shared-budget"),
    "young-and-not-the-newest": (
        snapshot(old("w-1", ready_status=Ready.FALSE, created_at=after(-600)), old("w-2", created_at=after(-300)), old("w-3")),
        {}, "budget-left"),
    "budget-of-etcd-used-up": (
        snapshot(old("cp-1", ready_status=Ready.FALSE), old("cp-2"), old("cp-3")), {"maxConcurrentUnavailable": "2"}, "budget-left",
    ),
    "budget-used-up": (snapshot(old("w-1", ready_status=Ready.FALSE), old("w-2"), old("w-3")), {}, "budget-left"),
    "new-one-long-dead": (snapshot(starting("cp-4", created=after(-2700)), old("cp-2"), old("cp-3")), {}, "budget-left"),
    "already-two": (snapshot(deleting("w-1"), starting("w-4"), old("w-3")), {}, "G2"),
    "no-control-plane": (snapshot(pools=(pool(WORKERS),)), {}, "has-pools"),
    "no-deployments": (snapshot(pools=(pool(CP),)), {"scope": "workers"}, "has-pools"),
    "cluster-deleting": (snapshot(cluster=replace(CLUSTER, deleting=True)), {}, "deleting"),
}  # fmt: skip


@pytest.mark.parametrize("case", REFUSALS)
def test_each_preflight_refusal_message_includes_its_rule_id_and_the_submit_command(case: str) -> None:
    seen, changes, rule = REFUSALS[case]
    ending = ask(seen, **changes)
    assert (ending.decision, ending.exit) == (Decision.REFUSED, Exit.REFUSED)
    assert f"[{rule}]" in ending.sentence
    assert "capi-rollout submit --cluster homelab" in ending.sentence


ACCEPTED: dict[str, tuple[Snapshot, dict[str, object]]] = {
    "cp-surge-text-0": (snapshot(*OLD_CP, pools=with_cp(strategy=Strategy("RollingUpdate", "0", None))), {}),
    "md-surge-0%": (snapshot(*OLD_WORKERS, pools=with_workers(strategy=Strategy("RollingUpdate", "0%", 1))), {}),
    "md-unavailable-34%": (snapshot(*OLD_WORKERS, pools=with_workers(strategy=Strategy("RollingUpdate", 0, "34%"))), {}),
    "md-both-zero": (snapshot(*OLD_WORKERS, pools=with_workers(strategy=Strategy("RollingUpdate", 0, 0))), {}),
    "cp-of-2-allowed": (
        snapshot(old("cp-1"), old("cp-2"), pools=with_cp(replicas=2)), {"allowTwoControlPlanes": "true"}),
    "md-surge-out-of-scope": (
        snapshot(*OLD_CP, pools=with_workers(strategy=Strategy("RollingUpdate", 1, 0))), {"scope": "control-plane"}),
    "cp-surge-out-of-scope": (
        snapshot(*OLD_WORKERS, pools=with_cp(strategy=Strategy("RollingUpdate", 1, None))), {"scope": "workers"}),
    "workers-need-no-tcp": (snapshot(*OLD_WORKERS, pools=(pool(WORKERS),)), {"scope": "workers"}),
    "already-rolling": (snapshot(deleting("w-1"), old("w-2"), old("w-3")), {}),
    "booting-replacement-of-the-commit-before": (
        snapshot(starting("cp-4", created=after(-600), outdated_reasons=("version v1.35.1, wanted v1.35.2",)),
                 old("cp-2"), old("cp-3")), {}),
    "booting-replacement": (snapshot(starting("cp-4", created=after(-600)), old("cp-2"), old("cp-3")), {}),
    "both-scopes-own-budgets": (snapshot(*OLD_CP, *OLD_WORKERS), {}),
    "no-deployments-with-all": (snapshot(*OLD_CP, pools=(pool(CP),)), {}),
    "beside-an-empty-deployment": (
        snapshot(*OLD_WORKERS, pools=(
            pool(CP), pool(WORKERS), pool(WORKERS, name="spare", uid="uid-spare", replicas=0, unfinished_reasons=("no set yet",)),
        )), {}),
}  # fmt: skip


@pytest.mark.parametrize("case", ACCEPTED)
def test_preflight_starts_the_rollout_if_the_pools_that_the_run_covers_are_configured_safely(case: str) -> None:
    seen, changes = ACCEPTED[case]
    ending = ask(seen, **changes)
    assert (ending.decision, ending.exit) == (Decision.ROLL, Exit.DONE), ending.sentence


def test_refusal_during_an_active_rollout_includes_the_pause_command() -> None:
    seen = snapshot(
        deleting("cp-1"), old("cp-2"), old("cp-3"), pools=with_cp(strategy=Strategy("RollingUpdate", 1, None))
    )
    assert (
        "annotate taloscontrolplanes.controlplane.cluster.x-k8s.io homelab-cp cluster.x-k8s.io/paused=true"
        in ask(seen).text
    )


def test_all_refusal_reasons_are_reported_together() -> None:
    seen = snapshot(
        *OLD_CP,
        pools=with_cp(strategy=Strategy("RollingUpdate", 1, None)),
        cluster=replace(CLUSTER, rollout_annotations={"capi-rollout/hold": "x"}),
    )
    sentence = ask(seen).sentence
    assert "[max-surge]" in sentence
    assert "[hold]" in sentence


def test_preflight_lets_a_run_start_while_the_last_new_machine_of_a_rollout_is_still_booting() -> None:
    """No machine is outdated and the last replacement is booting, so neither preflight nor a rollout step may refuse
    the run.
    """
    seen = snapshot(starting("cp-4"), machine("cp-2"), machine("cp-3"), at=NOON)
    assert ask(seen).decision is Decision.ROLL
    assert check_step_start(Poll(seen, RunState(started_at=seen.taken_at), parameters()), LeaseState()) is None


def test_rollout_step_repeats_the_preflight_checks_and_refuses_a_paused_cluster() -> None:
    ending = check_step_start(
        Poll(snapshot(*OLD_CP, cluster=replace(CLUSTER, paused=True)), RunState(started_at=NOON), parameters()),
        LeaseState(),
    )
    assert ending is not None
    assert ending.exit is Exit.REFUSED


def with_check(timeout: timedelta | None, *machines: str) -> Snapshot:
    return replace(
        snapshot(*OLD_CP, *OLD_WORKERS), machine_health_checks=(MachineHealthCheck("boot", timeout, machines),)
    )


def test_preflight_refuses_a_run_if_a_machine_health_check_would_preempt_the_runs_own_remediation() -> None:
    acting = {"maxRemediations": "1"}
    early = ask(with_check(timedelta(minutes=29), "w-1", "w-9"), **acting).sentence
    assert says(early, "[health-check]", "MachineHealthCheck boot", "29m", "(30m)")
    assert ask(with_check(timedelta(minutes=10), "w-1"), scope="control-plane", **acting).decision is Decision.ROLL
    assert ask(with_check(timedelta(minutes=30), "w-1"), **acting).decision is Decision.ROLL
    assert ask(with_check(None, "w-1"), **acting).decision is Decision.ROLL
    assert ask(with_check(timedelta(minutes=10), "w-9"), **acting).decision is Decision.ROLL
    assert ask(with_check(timedelta(minutes=10), "w-1")).decision is Decision.ROLL, "only watching: it is said"


def test_stuck_after_must_be_shorter_than_the_timeout_when_remediation_is_enabled() -> None:
    seen = snapshot(*OLD_CP, *OLD_WORKERS)
    late = ask(seen, maxRemediations="1", stuckAfter="45m").sentence
    assert says(late, "[stuck-after]", "control-plane (45m)")
    assert ask(seen, maxRemediations="1", stuckAfter="44m").decision is Decision.ROLL
    assert ask(seen, stuckAfter="45m").decision is Decision.ROLL


def test_unreachable_cluster_is_not_reported_as_converged() -> None:
    """The connection probe fails after one minute, but Machines keep their last conditions for five."""
    ending = ask(snapshot(cluster=replace(CLUSTER, remote_connection_status=Ready.FALSE)))
    assert ending.decision is Decision.ROLL
    assert "workload API" in ending.sentence


def test_scale_down_combined_with_a_version_change_does_not_violate_the_budget() -> None:
    """One commit changes both replicas and version, so two of five workers are deleting when its run starts."""
    workers = pool(WORKERS, replicas=3, generation=2)
    five = [old("w-1"), old("w-2"), old("w-3"), deleting("w-4"), deleting("w-5")]
    assert ask(snapshot(*five, pools=(pool(CP), workers))).decision is Decision.ROLL
    five[2] = deleting("w-3")
    assert "[G1]" in ask(snapshot(*five, pools=(pool(CP), replace(workers, replicas=4)))).sentence


def test_preflight_lets_a_run_start_while_both_pools_are_replacing_their_last_machine() -> None:
    """Both pools are on their last replacement when a run is stopped near the end of a rollout of both and then
    resubmitted.
    """
    going = deleting("cp-1", outdated_reasons=())
    new = starting("w-4", after(-60), node_name="node-w-4")
    for control_plane in (going, starting("cp-4", after(-60))):
        seen = snapshot(control_plane, machine("cp-2"), machine("cp-3"), new, machine("w-2"), machine("w-3"))
        assert ask(seen).decision is Decision.ROLL


def test_new_machine_whose_kubelet_stopped_reporting_is_unhealthy_not_starting() -> None:
    """The machine was Ready for a while and died before the run, so no rollout is in progress."""
    dead = down("w-1", created_at=after(-1200), is_kubelet_unresponsive=True)
    assert ask(snapshot(dead, machine("w-2"), machine("w-3"))).decision is Decision.UNHEALTHY
    young = replace(dead, is_kubelet_unresponsive=False)
    assert ask(snapshot(young, machine("w-2"), machine("w-3"))).decision is Decision.ROLL

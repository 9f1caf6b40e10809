"""What a comparison is asked, how long it must last, and what a hold for it offers."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.core.gate.conditions.node_tests import node_test_setup_remedies
from guards.core.gate.conditions.workloads import baseline_waits, find_broken_workloads
from guards.core.gate.replacements.baselines import build_comparison, waiver_remedies, with_baseline
from guards.core.gate.replacements.rollout_machines import revert_remedies
from guards.core.workloads import BaselineReading, CrashingPod, WorkloadReadings, time_until_stuck
from guards.shared.messages.advised_runs import AdvisedRun
from guards.shared.messages.remedies import Remedy, Risk, Step, inspection_remedy, new_run_remedy, safe_remedy
from tests.support.core.builders import NOON
from tests.support.gate.faults import compared, during, regression, replaced_by, taking
from tests.support.gate.polls import with_snapshot

MINUTE = timedelta(minutes=1)


def test_comparison_names_its_witnesses():
    assert build_comparison(during(), replaced_by("w-1")).witness_node_names == ("node-w-2", "node-w-3", "node-cp-1")


@pytest.mark.parametrize(("ago", "seconds"), [(179, 180), (180, 30)])
def test_comparison_must_pass_for_longer_soon_after_a_crashing_pod_was_recreated(ago, seconds):
    reading = replace(compared(), recreated_at=compared().same_result_since - timedelta(seconds=ago))
    assert reading.stable_for == timedelta(seconds=seconds)


def test_page_waits_for_a_long_run_only_if_every_regression_has_one():
    slow = regression(crashing_pod=CrashingPod("shop", "web-1", 2, 20 * MINUTE))
    assert time_until_stuck([slow], 30 * MINUTE) == 50 * MINUTE
    assert time_until_stuck([slow, regression()], 30 * MINUTE) == 30 * MINUTE


@pytest.mark.parametrize(("count", "is_offered"), [(25, True), (26, False)])
def test_waiver_is_offered_for_at_most_25_workloads(count, is_offered):
    regressions = [regression(f"Deployment shop/web-{number}") for number in range(count)]
    assert bool(waiver_remedies(during(), regressions)) is is_offered


def test_control_plane_machine_gets_no_stand_in_baseline_after_gate_skip():
    skipped = replaced_by("cp-1", workload_baseline=None)
    assert with_baseline(during(records=[skipped]), skipped).workload_baseline is None


def test_broken_successor_is_reported_with_the_harmless_commands_and_the_revert():
    harmless = (inspection_remedy("inspect", "kubectl describe"), safe_remedy("remove the label", "kubectl label"))
    others = (
        safe_remedy("restore a backup"),
        safe_remedy("delete the pod", "kubectl delete pod", Step("delete its claim", "kubectl delete pvc")),
        Remedy("skip", "capi-rollout gate skip", Risk.SAFEGUARDS),
        new_run_remedy(AdvisedRun()),
    )
    answer = compared(replace(regression(), remedies=(*harmless, *others)))
    without_baseline = replaced_by("w-1", workload_baseline=None, available_at=None)
    poll = during(
        w="old+off old old",
        records=[without_baseline, replaced_by("x-2"), replaced_by("x-3")],
        x="new new new",
        answers={"x-2": answer, "x-3": answer},
    )
    broken = find_broken_workloads(poll)
    assert broken.keys() == {"x-2", "x-3"}
    assert broken["x-2"].remedies == (*harmless, *revert_remedies(poll))


def test_successor_that_works_hides_no_broken_one():
    poll = during(
        x="new new new", records=[replaced_by("w-1"), replaced_by("x-1")], answers={"x-1": compared(regression())}
    )
    assert find_broken_workloads(poll).keys() == {"x-1"}


def test_missing_node_test_pages_at_once_and_only_once_for_all_machines():
    reading = BaselineReading(read_at=NOON, error="no such DaemonSet", lacks_node_test=True)
    poll = with_snapshot(during(), workload_readings=WorkloadReadings({"node-w-1": reading, "node-w-2": reading}))
    first, second = baseline_waits(poll, taking(poll, "w-1 w-2")[2])
    assert first == second
    assert (first.key, first.detail, first.urgent, first.is_failed_read) == ("node test", reading.error, True, True)
    assert first.remedies == node_test_setup_remedies(poll)


def test_control_plane_machine_that_was_down_owes_the_components_of_kube_system():
    poll = during()
    baseline = with_baseline(poll, replaced_by("cp-1", workload_baseline=None)).workload_baseline
    assert {each.namespace for each in baseline.workloads} == {"kube-system"}


@pytest.mark.parametrize("lacks_kubeconfig", [False, True])
def test_unreadable_baseline_pages_at_once_only_if_the_cluster_is_not_connected(lacks_kubeconfig):
    reading = BaselineReading(read_at=NOON, error="no answer", lacks_kubeconfig=lacks_kubeconfig)
    poll = with_snapshot(during(), workload_readings=WorkloadReadings({"node-w-1": reading}))
    (wait,) = baseline_waits(poll, taking(poll, "w-1")[2])
    assert wait.urgent is lacks_kubeconfig

"""A new Node is Ready, but the pod of a DaemonSet crashes on it."""

import re

import pytest

from guards.checks.session import WorkloadCluster
from guards.shared.naming import DELETE_MACHINE
from guards.shared.workload_access import KUBECONFIGS_SECRET
from guards.simulator import faults
from tests.rollouts.explaining import WithAnOperator
from tests.rollouts.replicated.terminal import Terminal
from tests.support.workloads import WithWorkloads

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]


class Operated(WithWorkloads, WithAnOperator):
    def installed(self):
        return super().installed() | {"preconditions": "workloads"}


def held(pool="w", *, checked=False, **parameters):
    lab = Operated(pool)
    if checked:
        lab.check()
    lab.crashing = {f"{pool}-4"}
    lab.run(600, **parameters)
    assert lab.removed == [f"{pool}-1"]
    return lab


def test_healthy_workloads_hold_nothing_and_page_nobody():
    lab = WithWorkloads("cp", "w")
    lab.run().succeeded()
    assert lab.urgent == []
    assert lab.records == []


def test_page_names_the_workload_its_pod_the_node_and_the_reason():
    lab = held(stuckAfter="4m")
    (page,) = lab.urgent
    print(page.text, lab.explain(lab.runs[0]), sep="\n\n")
    for part in ("DaemonSet shop/driver", "pod driver-w-4", "Node w-4", "CrashLoopBackOff"):
        assert part in page.text


@pytest.mark.parametrize(
    ("pool", "checked"),
    [
        ("cp", False),
        pytest.param("cp", True, marks=pytest.mark.deep),
        pytest.param("w", False, marks=pytest.mark.deep),
        ("w", True),
    ],
)
def test_ordinary_run_finishes_a_revert(pool, checked):
    lab = held(pool, checked=checked)
    lab.stop_run()
    print(lab.explain(lab.runs[0]))
    lab.revert(pool)
    lab.advance(5)
    advice = lab.explain(lab.runs[0])
    assert "--replace" not in re.search("capi-rollout submit .*", advice)[0], advice
    lab.run().succeeded()
    assert lab.removed == [f"{pool}-1", f"{pool}-4"]


def test_broken_successor_does_not_become_the_baseline():
    lab = held()
    lab.crashing.add("w-5")
    lab.stop_run()
    lab.revert("w")
    assert lab.run(900).exit is None
    assert lab.removed == ["w-1", "w-4"]
    assert lab.only_record["baseline"]["node"] == "w-1"


@pytest.mark.poll_lag(0)
@pytest.mark.parametrize("checked", [False, True])
def test_machine_that_dies_meanwhile_is_repaired(checked):
    lab = held(checked=checked)
    lab.after(60, faults.cut_power, lab, "w-2")
    lab.after(61, Terminal(lab).run, f"kubectl annotate machines.cluster.x-k8s.io w-2 {DELETE_MACHINE}=true")
    run = lab.rerun(900)
    assert lab.removed == ["w-1", "w-2"]
    assert "w-2 has no baseline" in run.logged("baseline")


def test_printed_skip_accepts_the_loss_once():
    lab = held()
    lab.crashing.add("w-5")
    advice = lab.explain(lab.runs[0])
    print(advice)
    command = re.search(r"gate skip .*--workloads", advice)[0]
    assert Terminal(lab).run(f"capi-rollout {command} --yes").exit == 0
    assert Terminal(lab).run(f"capi-rollout {command} --yes").exit == 3
    lab.rerun(900)
    assert lab.removed == ["w-1", "w-2"]


def test_explain_has_the_cause_and_the_revert_during_the_run_and_after_a_stop():
    lab = held()
    during = lab.explain(lab.runs[0])
    lab.stop_run()
    for advice in (during, lab.explain(lab.runs[0])):
        print(advice)
        for part in ("DaemonSet shop/driver", "CrashLoopBackOff", "revert it", "--workloads"):
            assert part in advice


def assert_names_the_workload_and_the_revert(text):
    assert "DaemonSet shop/driver" in text
    assert "revert it" in text


@pytest.mark.parametrize(
    ("pool", "dead", "seconds", "exit_code"),
    [
        ("w", ["w-2"], 240, None),
        ("w", ["w-4"], 240, None),
        ("w", ["w-2", "w-3"], 240, 3),
        pytest.param("w", ["cp-2"], 900, 4, marks=pytest.mark.deep),
        ("cp", ["cp-2"], 900, 4),
    ],
)
def test_cause_and_revert_are_still_shown_after_a_machine_dies(pool, dead, seconds, exit_code):
    lab = held(pool)
    for name in dead:
        lab.after(60, faults.cut_power, lab, name)
    run = lab.rerun(seconds)
    assert (run.exit, lab.removed) == (exit_code, [f"{pool}-1"])
    assert_names_the_workload_and_the_revert(lab.explain(run))
    if exit_code:
        assert_names_the_workload_and_the_revert(run.sentence)
        assert sum("shop/driver" in page.text for page in lab.urgent) == 1


@pytest.mark.deep
def test_cause_outlasts_a_run_that_cannot_compare_until_a_comparison_passes():
    lab = held()
    lab.readable = False
    run = lab.rerun(60)
    assert_names_the_workload_and_the_revert(lab.explain(run))
    lab.stop_run()
    assert_names_the_workload_and_the_revert(lab.explain(run))

    lab.readable = True
    lab.crashing.clear()
    run = lab.run(20)
    lab.stop_run()
    assert "shop/driver" not in lab.explain(run)


@pytest.mark.deep
def test_cause_outlasts_a_run_that_is_refused():
    lab = held()
    lab.stop_run()
    for name in ("w-2", "w-3"):
        faults.cut_power(lab, name)
    lab.advance(120)
    run = lab.run()
    assert run.exit == 3
    assert_names_the_workload_and_the_revert(lab.explain(run))


@pytest.mark.poll_lag(0)
def test_cluster_that_is_not_connected_pages_at_once_and_one_that_is_unreachable_does_not():
    unconnected, unreachable = WithWorkloads("w"), WithWorkloads("w")
    unconnected.workload_session = lambda: WorkloadCluster("default", "homelab", lambda *_: None).session(
        KUBECONFIGS_SECRET, 1
    )
    unreachable.readable = False
    for lab in (unconnected, unreachable):
        lab.run(60, scope="workers")
        assert lab.grants == []
    (page,) = unconnected.urgent
    assert "capi-rollout connect --cluster homelab" in page.text
    assert unreachable.urgent == []

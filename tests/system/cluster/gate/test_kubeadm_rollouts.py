"""Tests of rollouts with the real KubeadmControlPlane controller: manual, event-triggered,
ClusterClass and watch mode.
"""

import pytest

from tests.system.cluster.gate.support.kubeadm import reconfigure
from tests.system.cluster.gate.support.lab import CLUSTER, CP, DB, ENDED, WEB, Lab, NewLab, version
from tests.system.cluster.gate.support.layout import KUBEADM, Layout
from tests.system.cluster.gate.support.verdict import condition, pool_of
from tests.system.cluster.support.management import Run, wait_for

pytestmark = pytest.mark.cluster("capi")
POOLS = {CP: 3, WEB: 1, DB: 1}
DOMAINS = ("rack-a", "rack-b", "rack-c")


def finished_runs(lab: Lab) -> list[Run]:
    """Wait until the run that the Argo Events Sensor starts for a new control plane has ended, and return all runs."""
    wait_for("the first run", lambda: (runs := lab.runs()) and all(run.phase in ENDED for run in runs))
    return lab.runs()


def triggered_runs(lab: Lab, before: list[Run]) -> list[Run]:
    found: list[Run] = wait_for("a triggered run", lambda: [run for run in lab.runs() if run not in before])
    return found


def assert_all_replaced_in_order(lab: Lab, pools: dict[str, int]) -> None:
    assert lab.seen.violations(order=list(pools)) == []
    assert [each.pool for each in lab.seen.departures] == [pool for pool in pools for _ in range(pools[pool])]
    assert lab.seen.down == 0
    assert {condition(each, "UpToDate") for each in lab.seen.machines} == {"True"}
    assert {grant.down for grant in lab.seen.grants} == {0}


def test_gate_blocks_the_rollout_of_a_commit_until_a_run_grants_a_permit_for_each_machine(new_lab: NewLab) -> None:
    lab = new_lab({CP: 3}, layout=KUBEADM)
    lab.commit(1, CP)
    lab.assert_held(5)
    lab.finish(lab.submit("control-plane"))
    assert_all_replaced_in_order(lab, {CP: 3})
    assert lab.available(CP, 1) == 3


@pytest.mark.deep
@pytest.mark.parametrize("change", ["version", "configuration"])
def test_control_plane_commit_triggers_one_run_that_replaces_the_machines_in_all_failure_domains(
    new_lab: NewLab, change: str
) -> None:
    """With one machine in each failure domain, the controller picks a domain at random on each removal attempt."""
    lab = new_lab(POOLS, layout=Layout("kubeadm", failure_domains=DOMAINS), triggered=True)
    commit = {"version": lambda pool: lab.commit(1, pool), "configuration": lambda pool: reconfigure(lab, pool)}[change]
    before = finished_runs(lab)
    commit(DB)
    commit(WEB)
    lab.assert_held(5)
    assert lab.runs() == before

    commit(CP)
    (run,) = triggered_runs(lab, before)
    lab.finish(run)
    assert_all_replaced_in_order(lab, POOLS)
    assert triggered_runs(lab, before) == [run]
    assert sorted(each["spec"]["failureDomain"] for each in lab.seen.machines if pool_of(each) == CP) == list(DOMAINS)


@pytest.mark.deep
def test_cluster_class_upgrade_completes_in_one_triggered_run(new_lab: NewLab) -> None:
    """One run must cover workers that change while it is active, even if not in name order.

    The topology controller changes each MachineDeployment only after the previous pool is done, and no further run
    would be started for them.
    """
    lab = new_lab(POOLS, layout=Layout("kubeadm", cluster_class=True), triggered=True)
    lab.nudges = False
    before = finished_runs(lab)
    lab.management.patch("clusters", CLUSTER, {"spec": {"topology": {"version": version(CP, 1)}}}, lab.namespace)
    (run,) = triggered_runs(lab, before)
    lab.finish(run)
    assert_all_replaced_in_order(lab, POOLS)
    assert {each["spec"]["version"] for each in lab.seen.machines} == {version(CP, 1)}


@pytest.mark.deep
def test_kubeadm_rollout_succeeds_in_watch_mode(new_lab: NewLab) -> None:
    """Without the gate, the controller can delete a Machine a moment before the last replacement is marked Ready."""
    lab = new_lab({CP: 3, WEB: 1}, layout=KUBEADM, enforce=False)
    old = lab.machines(CP)
    lab.commit(1, CP)
    run = lab.submit()
    lab.finish(run)
    assert run.output("preflight", "decision") == "roll"
    assert lab.seen.violations(order=[CP], down=2, exempt=old) == []
    assert (lab.available(CP, 1), lab.available(WEB, 0)) == (3, 1)

"""Tests that an unfinished replacement blocks the next machine, and that only a new Machine that was never Ready may be
removed while a check fails.
"""

import json
import time

import pytest

from guards.shared.naming import permit_name
from tests.system.cluster.gate.support.faults import no_free_host
from tests.system.cluster.gate.support.kubeadm import set_node_condition
from tests.system.cluster.gate.support.lab import CLUSTER, CP, WEB, Lab, NewLab
from tests.system.cluster.gate.support.layout import KUBEADM
from tests.system.cluster.gate.support.storage import CHECKED, STABLE, set_storage
from tests.system.cluster.gate.support.verdict import condition
from tests.system.cluster.support.management import wait_for, wait_for_lab

pytestmark = pytest.mark.cluster("capi")
DRAIN = "pre-drain.delete.hook.machine.cluster.x-k8s.io/test"
DOWN_AFTER = 30
"""The number of seconds after which a run considers an unavailable machine to be down."""


def needs_attention(lab: Lab) -> bool:
    leases = {each["metadata"]["name"]: each for each in lab.management.list("leases", lab.namespace)}
    return "renewTime" in leases.get(f"capi-rollout.attention.{CLUSTER}", {}).get("spec", {})


def test_worker_with_disk_pressure_is_not_removed_while_a_health_check_fails(new_lab: NewLab) -> None:
    """A storage rebuild can fill a disk.

    The test uses kubeadm because the fake Talos provider would reset the Node's conditions.
    """
    lab = new_lab({CP: 3, WEB: 2}, layout=KUBEADM, settings=CHECKED)
    # As after an earlier run. Otherwise the newest machine counts as a successor, and the worker needs its name.
    roster = json.dumps({"status": {"roster": {"control-plane": " ".join(lab.machines(CP))}}})
    lab.kubectl("patch", "rolloutpermit", permit_name(CLUSTER), "--subresource=status", "--type=merge", "-p", roster)
    set_storage(lab, "rebuilding")
    full = max(lab.machines(WEB))  # machines of equal rank are deleted in the order of their names
    set_node_condition(lab, full, "DiskPressure", "True")
    wait_for_lab("the Machine to be unavailable", lambda: lab.seen.down)
    assert condition(lab.management.get("machines", full, lab.namespace), "NodeReady") == "True"
    lab.commit(1, WEB)
    run = lab.submit("workers", "--repair-after", f"{DOWN_AFTER}s")
    lab.reported(run, "rebuilding")
    lab.assert_held(DOWN_AFTER + 10)
    assert lab.seen.grants == []
    assert run.phase == "Running"
    assert needs_attention(lab) is True

    recovered = time.monotonic()
    set_storage(lab, "ok")
    lab.finish(run)
    assert lab.seen.grants[0].at - recovered >= STABLE
    assert lab.seen.violations() == []
    assert (lab.seen.departures[0].machine, lab.available(WEB, 1)) == (full, 2)
    assert lab.seen.replacements == {}
    assert needs_attention(lab) is False


@pytest.mark.deep
def test_revert_of_both_scopes_converges_although_the_failed_workers_replacement_is_open(new_lab: NewLab) -> None:
    lab = new_lab({CP: 3, WEB: 2}, layout=KUBEADM, settings={"soak": "20s"})
    founders = lab.machines(WEB)
    lab.commit(1, CP, WEB)
    run = lab.submit()
    lab.until(run, "a new worker", lambda: lab.available(WEB, 1), 900)
    (bad,) = set(lab.machines(WEB)) - set(founders)
    set_node_condition(lab, bad, "DiskPressure", "True")
    lab.printed(run, rf"revert or correct the last change to MachineDeployment {WEB}.*\[deadlock\]")
    lab.argo("stop", run)

    lab.commit(0, CP, WEB)
    lab.finish(lab.submit())
    assert lab.seen.violations(order=[CP, WEB, CP], down=3) == []  # kubeadm may briefly doubt every member
    assert {each.down for each in lab.seen.departures} == {1}
    assert lab.seen.departures[4].machine == bad
    assert (lab.available(CP, 0), lab.available(WEB, 0), len(lab.seen.departures)) == (3, 2, 8)


@pytest.mark.deep
def test_control_plane_rollout_does_not_start_while_a_worker_is_draining(new_lab: NewLab) -> None:
    """The commit keeps the Kubernetes version, so Cluster API creates the replacement worker without waiting for the
    control plane.
    """
    soak = 20
    lab = new_lab({CP: 3, WEB: 1}, settings=CHECKED | {"soak": f"{soak}s"})
    set_storage(lab, "ok")
    (worker,) = lab.machines(WEB)
    lab.annotate("machines", worker, DRAIN, "test")
    try:
        lab.commit(1, WEB)
        run = lab.submit()
        lab.until(run, "the drain", lambda: lab.seen.departures)
        lab.change(CP, {"controlPlaneConfig": {"controlplane": {"strategicPatches": ["machine: {env: {A: b}}"]}}})
        lab.assert_held(45)
        assert (len(lab.seen.grants), list(lab.seen.replacements)) == (1, [worker])
    finally:
        lab.annotate("machines", worker, DRAIN, None)
    lab.finish(run)
    assert lab.seen.violations(order=(WEB, CP)) == []
    assert [each.pool for each in lab.seen.grants] == [WEB, CP, CP, CP]
    assert min(each.at - each.recovered_at for each in lab.seen.grants[1:]) > soak / 2  # the watch lags
    assert lab.seen.replacements == {}


@pytest.mark.deep
def test_control_plane_upgrade_waits_for_a_draining_worker_to_be_deleted_and_the_check_to_pass(new_lab: NewLab) -> None:
    """Cluster API creates the replacement worker only after the control-plane upgrade, so the missing worker must not
    block that upgrade.
    """
    lab = new_lab({CP: 3, WEB: 1}, settings=CHECKED)
    set_storage(lab, "ok")
    (worker,) = lab.machines(WEB)
    lab.annotate("machines", worker, DRAIN, "test")
    try:
        lab.commit(1, WEB)
        run = lab.submit()
        lab.until(run, "the drain", lambda: lab.seen.departures)
        lab.commit(1, CP)
        lab.assert_held(45)
        set_storage(lab, "rebuilding")
    finally:
        lab.annotate("machines", worker, DRAIN, None)
    lab.printed(run, r"\[cycle\]")
    lab.assert_held()
    assert len(lab.seen.grants) == 1

    set_storage(lab, "ok")
    lab.finish(run)
    assert lab.seen.violations(order=(WEB, CP), down=2) == []
    assert (lab.available(CP, 1), lab.available(WEB, 1), lab.seen.replacements) == (3, 1, {})


@pytest.mark.deep
def test_new_machine_that_was_never_ready_can_be_removed_even_while_a_health_check_fails(
    new_lab: NewLab,
) -> None:
    lab = new_lab({CP: 1, WEB: 2}, settings=CHECKED)
    set_storage(lab, "ok")
    lab.plan_births(WEB, [{"node": "broken"}])
    lab.commit(1, WEB)
    run = lab.submit("workers")
    broken = lab.until(run, "the replacement", lab.faulty)
    lab.until(run, "its Node on record", lambda: any("nodeChangedAt" in r for r in lab.seen.replacements.values()))
    set_storage(lab, "degraded")
    lab.cli("stop")
    run.ended()

    lab.commit(0, WEB)
    run = lab.submit("workers")
    lab.until(run, "the reverted machine", lambda: lab.available(WEB, 0) == 2, 300)
    lab.reported(run, "degraded")
    lab.assert_held()
    first, second = (each.machine for each in lab.seen.departures)
    assert (second, list(lab.seen.replacements), run.phase) == (broken, [first], "Running")

    set_storage(lab, "ok")
    lab.finish(run)
    assert (lab.seen.violations(), lab.seen.replacements) == ([], {})


@pytest.mark.deep
def test_run_completes_after_an_operator_closes_the_last_replacement(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 1}, settings=CHECKED)
    set_storage(lab, "ok")
    (worker,) = lab.machines(WEB)
    lab.commit(1, WEB)
    run = lab.submit("workers")
    lab.until(run, "a departure", lambda: lab.seen.departures)
    set_storage(lab, "rebuilding")
    lab.until(run, "the failing check", lambda: "failing" in lab.seen.replacements[worker].get("waitingFor", ""))
    lab.cli("gate", "skip", "--replacement", worker, "--yes")
    lab.finish(run)
    assert lab.seen.violations() == []
    assert lab.seen.replacements == {}
    assert needs_attention(lab) is False


@pytest.mark.deep
def test_leftover_surge_machine_without_a_host_does_not_block_the_rollout(new_lab: NewLab) -> None:
    """The surge Machine gets a host only after an old worker is gone, and is older than the run's timeout."""
    lab, timeout = new_lab({CP: 1, WEB: 2}), 120
    old = lab.machines(WEB)

    def surge(count: int) -> None:
        lab.change(WEB, {"rollout": {"strategy": {"rollingUpdate": {"maxSurge": count, "maxUnavailable": 1 - count}}}})

    with no_free_host(lab):
        surge(1)
        lab.commit(1, WEB)
        (leftover,) = wait_for("the surge", lambda: lab.machines(WEB)[2:])
        surge(0)
        lab.assert_held(timeout)
        assert "providerID" not in lab.management.get("machines", leftover, lab.namespace)["spec"]
        run = lab.submit("workers", "--workers-timeout", f"{timeout}s")
        lab.until(run, "a free host", lambda: len(lab.machines(WEB)) == 2)
        lab.assert_held(10)
    lab.finish(run)
    assert lab.seen.violations() == []
    assert sorted(each.machine for each in lab.seen.departures) == sorted(old)
    assert (lab.available(WEB, 1), lab.machines(WEB)[0]) == (2, leftover)

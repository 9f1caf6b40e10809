"""The gate does not prevent repairs or scaling."""

import json

import pytest

from tests.system.cluster.gate.support.lab import CLUSTER, CP, DB, WEB, Lab, NewLab
from tests.system.cluster.support.management import wait_for, wait_for_lab

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]


def wait_for_replacement(lab: Lab, pool: str, machine: str) -> None:
    wait_for(f"{machine} to be replaced", lambda: machine not in lab.machines(pool) and not lab.seen.down)


def test_gate_does_not_block_scaling_or_machine_repairs_while_no_workflow_is_running(new_lab: NewLab) -> None:
    lab = new_lab({CP: 3, WEB: 2})
    lab.change(WEB, {"replicas": 4})
    wait_for("scaling up", lambda: lab.available(WEB, 0) == 4)
    lab.change(WEB, {"replicas": 2})
    wait_for("scaling down", lambda: len(lab.machines(WEB)) == 2)

    check = {
        "apiVersion": "cluster.x-k8s.io/v1beta2",
        "kind": "MachineHealthCheck",
        "metadata": {"name": WEB, "namespace": lab.namespace},
        "spec": {
            "clusterName": CLUSTER,
            "selector": {"matchLabels": {"cluster.x-k8s.io/deployment-name": WEB}},
            "checks": {"unhealthyNodeConditions": [{"type": "Ready", "status": "False", "timeoutSeconds": 5}]},
        },
    }
    lab.management.apply(json.dumps(check))
    unhealthy = lab.machines(WEB)[0]
    lab.set_node(unhealthy, "broken")
    wait_for_replacement(lab, WEB, unhealthy)

    lab.commit(1, WEB)
    for pool in (WEB, CP):
        machine = lab.machines(pool)[-1]
        lab.kubectl("delete", "machine", machine, "--wait=false")
        wait_for_replacement(lab, pool, machine)

    lab.commit(1, CP)
    lab.assert_held(5)
    lab.kubectl("delete", "cluster", CLUSTER, "--timeout=300s")
    assert lab.seen.grants == []


def test_unavailable_worker_is_removed_first_even_if_its_pool_is_not_the_first_to_roll_out(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 1, DB: 2})
    broken = max(lab.machines(DB))
    lab.set_node(broken, "broken")
    wait_for_lab("the Node to be NotReady", lambda: lab.seen.down)
    lab.commit(1, WEB, DB)
    lab.finish(lab.submit("workers", "--repair-after", "30s"))
    assert lab.seen.violations(order=(WEB, DB)) == []
    assert lab.seen.departures[0].machine == broken
    assert (lab.available(WEB, 1), lab.available(DB, 1)) == (1, 2)


def test_rollout_reaches_the_new_replica_count_if_the_pool_was_scaled_down_while_blocked_by_the_gate(
    new_lab: NewLab,
) -> None:
    """The controller combines scaling from 5 to 3 and the rollout's first removal into one MachineSet update, from 5 to
    2.
    """
    lab = new_lab({CP: 1, WEB: 5})
    lab.commit(1, WEB)
    lab.assert_held(5)
    lab.change(WEB, {"replicas": 3})
    lab.finish(lab.submit("workers"))
    assert lab.seen.violations(down=5 - 2) == []
    assert lab.available(WEB, 1) == len(lab.machines(WEB)) == 3


def test_control_plane_scale_down_is_held_until_a_run_permits_it(new_lab: NewLab) -> None:
    lab = new_lab({CP: 5})
    lab.change(CP, {"replicas": 4})
    lab.assert_held()
    run = lab.submit()
    lab.until(run, "a departure", lambda: lab.seen.departures)
    lab.change(CP, {"replicas": 3})
    lab.finish(run)
    assert lab.seen.violations(down=5 - 3) == []
    assert lab.available(CP, 0) == len(lab.machines(CP)) == 3
    assert lab.seen.most_outstanding == 1


def test_run_fails_on_a_deadlock_between_recreating_a_deleted_worker_and_upgrading_the_control_plane(
    new_lab: NewLab,
) -> None:
    """Cluster API creates no worker during a control-plane upgrade, and the missing worker uses up the budget."""
    lab = new_lab({CP: 3, WEB: 1})
    (worker,) = lab.machines(WEB)
    lab.commit(1, CP)
    lab.kubectl("delete", "machine", worker)
    run = lab.submit("all", "--budget-scope", "cluster")
    lab.finish(run, 3, "cycle")
    assert (lab.machines(WEB), lab.seen.grants) == ([], [])

    offered = lab.printed(run, r"gate open .*?--machine [\w-]+")
    lab.cli(*offered.split(), "--reason", "break the cycle")
    wait_for("the replacement", lambda: lab.available(CP, 1))
    lab.assert_held()
    assert [each.authority for each in lab.seen.departures] == [None, "override"]

    lab.finish(lab.submit())
    assert lab.seen.violations(down=2, exempt=[worker]) == []
    assert (lab.available(CP, 1), lab.available(WEB, 0)) == (3, 1)

"""A broken change costs a KubeadmControlPlane one machine, and the gate prevents neither repairs nor scaling."""

import json

import pytest

from tests.system.cluster.gate.support.kubeadm import delete_by_hand, set_node_condition, use_machine_template
from tests.system.cluster.gate.support.lab import CLUSTER, CP, WEB, Lab, NewLab
from tests.system.cluster.gate.support.layout import KUBEADM
from tests.system.cluster.support.management import wait_for

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]


@pytest.mark.parametrize("recovery", ["revert", "roll-forward"])
def test_rollout_stops_after_removing_one_machine_if_its_replacement_never_joins(
    new_lab: NewLab, recovery: str
) -> None:
    lab = new_lab({CP: 3, WEB: 1}, layout=KUBEADM)
    lab.commit(1, WEB)
    use_machine_template(lab, "broken", joins=False)
    run = lab.submit("all", "--control-plane-timeout", "75s")
    lab.finish(run, 4)
    lab.assert_held(5)
    broken = lab.machines(CP)[-1]
    assert [each.pool for each in lab.seen.departures] == [CP]
    assert broken in run.message
    assert "WaitingForStartupTimeout" in run.message  # the reason that the infrastructure provider reports

    use_machine_template(lab, f"{CLUSTER}-machine" if recovery == "revert" else "fixed")
    run = lab.submit()
    if recovery == "roll-forward":  # the controller picks the oldest outdated machine, which is healthy, and waits
        lab.execute(
            lab.printed(run, rf"kubectl (-n \S+ )?annotate machines.cluster.x-k8s.io {broken} .*?delete-machine=\w*")
        )
    lab.finish(run)
    assert lab.seen.violations(order=(CP, WEB)) == []
    assert lab.seen.departures[1].machine == broken
    assert len(lab.seen.departures) == (3 if recovery == "revert" else 5)
    assert (lab.available(CP, 0), lab.available(WEB, 1)) == (3, 1)


def assert_only_this_is_replaced(lab: Lab, machine: str) -> None:
    wait_for(f"{machine} to be replaced", lambda: machine not in lab.machines(CP) and not lab.seen.down)
    lab.assert_held(20)  # the controller repeats its preflight checks after 15 seconds
    assert lab.seen.departures[-1].machine == machine


def test_remediation_and_manual_deletion_need_no_permit_while_the_gate_holds_a_rollout(new_lab: NewLab) -> None:
    lab = new_lab({CP: 3, WEB: 1}, layout=KUBEADM)
    _, deleted, unhealthy = lab.machines(CP)  # the rollout is held at the oldest
    check = {
        "apiVersion": "cluster.x-k8s.io/v1beta2",
        "kind": "MachineHealthCheck",
        "metadata": {"name": CP, "namespace": lab.namespace},
        "spec": {
            "clusterName": CLUSTER,
            "selector": {"matchLabels": {"cluster.x-k8s.io/control-plane": ""}},
            "checks": {"unhealthyNodeConditions": [{"type": "Ready", "status": "False", "timeoutSeconds": 5}]},
        },
    }
    lab.management.apply(json.dumps(check))
    lab.commit(1, WEB, CP)
    lab.assert_held(10)

    set_node_condition(lab, unhealthy, "Ready", "False")
    assert_only_this_is_replaced(lab, unhealthy)
    delete_by_hand(lab, deleted)
    assert_only_this_is_replaced(lab, deleted)
    assert lab.seen.violations(exempt=[unhealthy, deleted]) == []

    lab.kubectl("delete", "cluster", CLUSTER, "--timeout=300s")
    assert lab.management.list("machines", lab.namespace) == []
    assert lab.seen.grants == []


def test_gate_blocks_a_control_plane_scale_down_until_a_run_permits_it(new_lab: NewLab) -> None:
    lab = new_lab({CP: 5}, layout=KUBEADM)
    lab.change(CP, {"replicas": 3})
    lab.assert_held(5)
    lab.finish(lab.submit())
    assert lab.seen.violations(down=5 - 3) == []
    assert lab.available(CP, 0) == len(lab.machines(CP)) == 3
    assert lab.seen.most_outstanding == 1

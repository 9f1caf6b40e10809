"""A real MachineHealthCheck wipes no second worker during a replacement, and works as usual without one."""

import json

import pytest

from tests.system.cluster.gate.support.faults import no_free_host
from tests.system.cluster.gate.support.lab import CLUSTER, CP, WEB, Lab, NewLab
from tests.system.cluster.support.management import Management, wait_for, whoami

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]


def add_health_check(lab: Lab) -> None:
    check = {
        "apiVersion": "cluster.x-k8s.io/v1beta2",
        "kind": "MachineHealthCheck",
        "metadata": {"name": WEB, "namespace": lab.namespace},
        "spec": {
            "clusterName": CLUSTER,
            "selector": {"matchLabels": {"cluster.x-k8s.io/deployment-name": WEB}},
            "checks": {
                "nodeStartupTimeoutSeconds": 0,
                "unhealthyNodeConditions": [{"type": "Ready", "status": "Unknown", "timeoutSeconds": 5}],
            },
        },
    }
    lab.management.apply(json.dumps(check))


def is_delete_attempted(lab: Lab, name: str) -> bool:
    (machine,) = (each for each in lab.seen.machines if each["metadata"]["name"] == name)
    reasons = {each["type"]: each["reason"] for each in machine["status"]["conditions"]}
    return reasons.get("OwnerRemediated") == "MachineDeleting"


def test_successor_that_loses_power_during_the_next_replacement_is_not_deleted(
    management: Management, new_lab: NewLab
) -> None:
    # Outside a pod, Cluster API shares the tests' user, so the person impersonates another.
    core = {} if management.list("pods", "capi-system") else {"clusterApiUser": whoami(management)}
    lab = new_lab({CP: 1, WEB: 2}, settings={"soak": "10s"} | core)
    add_health_check(lab)
    old = lab.machines(WEB)
    lab.commit(1, WEB)
    run = lab.submit("workers")
    lab.until(run, "the first successor", lambda: lab.available(WEB, 1))
    (successor,) = set(lab.machines(WEB)) - set(old)

    with no_free_host(lab):  # the second replacement stays open
        lab.until(run, "the second removal", lambda: len(lab.seen.departures) == 2)
        lab.set_node(successor, "off")
        wait_for("the MachineSet to try to delete the successor", lambda: is_delete_attempted(lab, successor))
        lab.finish(run, 3)
        lab.assert_held(5)
    wait_for("the second successor", lambda: lab.available(WEB, 1))
    lab.assert_held(5)
    assert sorted(each.machine for each in lab.seen.departures) == sorted(old)

    explained = lab.management.workflows("explain", "-o", "json", "--site", str(lab.site)).stdout
    remedies = json.loads(explained)["remedies"]
    assert "held-worker" in explained
    assert remedies[0]["text"] == f"bring {successor} back"
    commands = [each["command"] for each in remedies]
    delete = next(command for command in commands if f"delete machines.cluster.x-k8s.io {successor}" in command)
    lab.execute(f"{delete} --as operator --as-group system:masters")
    wait_for("its replacement", lambda: lab.available(WEB, 1) == 2)
    lab.finish(lab.submit("workers", "--acknowledge"))

    dead = lab.machines(WEB)[0]
    lab.set_node(dead, "off")
    wait_for("the remediation", lambda: dead not in lab.machines(WEB) and lab.available(WEB, 1) == 2)

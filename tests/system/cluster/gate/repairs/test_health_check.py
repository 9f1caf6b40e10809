"""A real MachineHealthCheck deletes a worker only under a permit."""

import json
import shlex
import subprocess
import sys
import time
from datetime import datetime

import pytest

from tests.system.cluster.gate.support.faults import no_free_host
from tests.system.cluster.gate.support.hooked import calls, hooks
from tests.system.cluster.gate.support.lab import CLUSTER, CP, WEB, Lab, NewLab
from tests.system.cluster.gate.support.storage import DATABASE, database
from tests.system.cluster.support.management import Management, Object, Run, wait_for, whoami
from tests.system.cluster.support.trigger import BACKSTOP, pass_of_the_backstop

pytestmark = pytest.mark.cluster("capi")


def checked_lab(management: Management, new_lab: NewLab, workers: int, settings: Object) -> Lab:
    """Return a lab whose workers have a health check, and whose backstop makes a pass only when the test asks."""
    # Outside a pod, Cluster API shares the tests' user, so the person needs another.
    core = {} if management.list("pods", "capi-system") else {"clusterApiUser": whoami(management)}
    lab = new_lab({CP: 1, WEB: workers}, settings={"backstop": "continue"} | settings | core)
    management.run("argo", "cron", "suspend", "-n", lab.namespace, BACKSTOP)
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
    management.apply(json.dumps(check))
    return lab


def run_of_the_next_pass(lab: Lab) -> Run:
    summary = pass_of_the_backstop(lab.management, lab.namespace)
    assert "started " in summary, summary
    return Run(lab.management, summary.rpartition("started ")[2].split()[0], lab.namespace)


def settle(lab: Lab) -> None:
    """Let the backstop make up for the event of the control plane's creation, which no Sensor delivers to a lab."""
    lab.finish(run_of_the_next_pass(lab))


def age(lab: Lab) -> None:
    """Wait until no Node is so new that it could have been down with a worker that fails now."""
    changes = [
        datetime.fromisoformat(condition["lastTransitionTime"])
        for machine in lab.seen.machines
        for condition in machine["status"]["conditions"]
        if condition["type"] == "NodeReady"
    ]
    wait_for("the Nodes to be 95 s old", lambda: time.time() - max(changes).timestamp() > 95, 120)


def remediation_reason(lab: Lab, name: str) -> str | None:
    (machine,) = (each for each in lab.seen.machines if each["metadata"]["name"] == name)
    return {each["type"]: each["reason"] for each in machine["status"]["conditions"]}.get("OwnerRemediated")


def cut_power(lab: Lab, *names: str) -> None:
    """Return once Cluster API has tried to delete each of these workers."""
    for name in names:
        lab.set_node(name, "off")
    wait_for("the rejected DELETE", lambda: {remediation_reason(lab, name) for name in names} == {"MachineDeleting"})


def advised(lab: Lab, words: str) -> str | None:
    remedies = json.loads(lab.management.workflows("explain", "-o", "json", "--site", str(lab.site)).stdout)["remedies"]
    return next((each["command"] for each in remedies if words in each["command"]), None)


def type_in(lab: Lab, command: str) -> Run:
    """Run a printed `submit` command with the credentials of a ServiceAccount that may do anything in the lab."""
    if not lab.management.list("rolebindings", lab.namespace, "test=person"):
        lab.kubectl("create", "serviceaccount", "person")
        lab.kubectl(
            "create", "rolebinding", "person", "--clusterrole=cluster-admin", f"--serviceaccount={lab.namespace}:person"
        )
        lab.kubectl("label", "rolebinding", "person", "test=person")
    config = json.loads(lab.kubectl("config", "view", "--flatten", "--minify", "-o", "json"))
    config["users"][0]["user"] = {"token": lab.kubectl("create", "token", "person").strip()}
    kubeconfig = lab.site.with_name("person.kubeconfig")
    kubeconfig.write_text(json.dumps(config))

    words = [word for word in shlex.split(command)[1:] if word != "--watch"]
    program = [sys.executable, "-m", "workflows", *words, "--yes", "--site", str(lab.site), "-o", "name"]
    environment = lab.management.environment | {"KUBECONFIG": str(kubeconfig)}
    done = subprocess.run(
        program, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return Run(lab.management, done.stdout.split()[0].partition("/")[2], lab.namespace)


@pytest.mark.deep
def test_dead_worker_is_replaced_unattended_although_its_storage_is_unhealthy(
    management: Management, new_lab: NewLab
) -> None:
    lab = checked_lab(management, new_lab, 2, hooks("beforeMachine") | DATABASE)
    dead = lab.machines(WEB)[1]
    with database(lab, dead) as postgres:
        settle(lab)
        age(lab)
        postgres.fail()
        cut_power(lab, dead)
        lab.assert_held(5)

        run = run_of_the_next_pass(lab)
        lab.until(run, "the successor", lambda: dead not in lab.machines(WEB) and lab.available(WEB, 0) == 2, 400)
        postgres.recover()
        lab.finish(run)

    assert [(call["phase"], call["machine"]) for call in calls(lab, run)] == [("beforeMachine", dead)]
    assert [(each.machine, each.authority) for each in lab.seen.departures] == [(dead, "permit")]
    assert lab.seen.violations() == []


def test_two_dead_workers_stay_and_finish_by_the_printed_commands(management: Management, new_lab: NewLab) -> None:
    lab = checked_lab(management, new_lab, 3, {})
    settle(lab)
    dead = lab.machines(WEB)[:2]
    cut_power(lab, *dead)
    wait_for("both to count as down", lambda: advised(lab, f"--replace {dead[1]} --data-exists-elsewhere"), 90, 5)
    summary = pass_of_the_backstop(management, lab.namespace)
    assert ("[held-worker]" in summary, "-mhc-" in summary) == (True, False), summary
    lab.assert_held(5)

    for name in dead:
        assert name in lab.machines(WEB)
        lab.finish(type_in(lab, advised(lab, f"--replace {name} --data-exists-elsewhere")))
    assert [each.machine for each in lab.seen.departures] == dead
    assert (lab.seen.grants, lab.available(WEB, 0)) == ([], 3)


@pytest.mark.deep
def test_rollout_replaces_a_dead_successor_but_keeps_one_that_dies_during_the_next_replacement(
    management: Management, new_lab: NewLab
) -> None:
    lab = checked_lab(management, new_lab, 2, {"soak": "50s"})
    old = lab.machines(WEB)
    age(lab)
    lab.commit(1, WEB)
    run = lab.submit("workers")
    lab.until(run, "the first successor", lambda: lab.available(WEB, 1))
    (first,) = set(lab.machines(WEB)) - set(old)
    cut_power(lab, first)
    lab.until(run, "its successor", lambda: first not in lab.machines(WEB) and lab.available(WEB, 1), 300)
    (second,) = set(lab.machines(WEB)) - set(old)

    with no_free_host(lab):  # the replacement of the second old worker stays open
        lab.until(run, "the next removal", lambda: len(lab.seen.departures) == 3)
        cut_power(lab, second)
        lab.finish(run, 3)
        lab.assert_held(5)
    wait_for("the last successor", lambda: lab.available(WEB, 1))
    assert "-mhc-" not in pass_of_the_backstop(management, lab.namespace)
    lab.assert_held(5)
    assert {each.machine for each in lab.seen.departures} == {*old, first}
    assert lab.seen.violations(down=2) == []

    lab.finish(type_in(lab, advised(lab, f"--replace {second} --data-exists-elsewhere")))
    assert lab.available(WEB, 1) == 2


@pytest.mark.deep
def test_max_in_flight_and_a_deleted_pool_with_two_dead_workers(management: Management, new_lab: NewLab) -> None:
    lab = checked_lab(management, new_lab, 3, {})
    lab.change(WEB, {"remediation": {"maxInFlight": 1}})
    settle(lab)
    dead = lab.machines(WEB)[:2]
    for name in dead:
        lab.set_node(name, "off")
    reasons = {"MachineDeleting", "RemediationDeferred"}
    wait_for("one rejected DELETE", lambda: {remediation_reason(lab, name) for name in dead} == reasons)
    wait_for(
        "both to be announced",
        lambda: all(advised(lab, f"--replace {name} --data-exists-elsewhere") for name in dead),
        180,
        5,
    )
    assert "-mhc-" not in pass_of_the_backstop(management, lab.namespace)
    lab.assert_held(5)

    lab.kubectl("delete", "machinedeployment", WEB, "--wait=false")
    pass_of_the_backstop(management, lab.namespace)
    lab.kubectl("annotate", "machinesets", "--all", "test/retry=now")
    wait_for("the pool to be gone", lambda: not lab.machines(WEB), 120)

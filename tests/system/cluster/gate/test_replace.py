"""`submit --replace` on the real controllers: the command deletes one Machine, and a run protects its replacement."""

import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime

import pytest

from tests.system.cluster.gate.support.heartbeats import connected, renew
from tests.system.cluster.gate.support.hooked import calls, hooks
from tests.system.cluster.gate.support.lab import CLUSTER, CP, ENDED, WEB, Lab, NewLab
from tests.system.cluster.gate.support.storage import CHECKED, set_storage
from tests.system.cluster.gate.support.verdict import is_available
from tests.system.cluster.support.credentials import talosconfig
from tests.system.cluster.support.management import Run, wait_for

pytestmark = pytest.mark.cluster("capi")


@contextmanager
def replacing(lab: Lab, machine: str) -> Iterator[tuple[subprocess.Popen[str], Run]]:
    """Start the command, and yield it with its run."""
    arguments = ["submit", "--replace", machine, "--yes", "--site", str(lab.site), "-o", "name"]
    pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "text": True}
    program = [sys.executable, "-m", "workflows", *arguments]
    with subprocess.Popen(program, env=lab.management.environment, **pipes) as command:
        try:
            name = command.stdout.readline().strip().partition("/")[2]
            assert name, f"the command exited with code {command.wait()}"
            yield command, Run(lab.management, name, lab.namespace)
        finally:
            command.kill()


def store_talos_credential(lab: Lab) -> None:
    """Store the credential with which a run asks etcd."""
    credential = talosconfig(lab.management, CLUSTER, namespace=lab.namespace)
    entry = f"--from-literal={lab.namespace}.{CLUSTER}={credential}"
    lab.kubectl("create", "secret", "generic", "capi-rollout-talos", entry)


def assert_replaced(lab: Lab, command: subprocess.Popen[str], run: Run, machine: str) -> None:
    """The command returns after its delete, and the run does the rest, with a hook on either side."""
    lab.until(run, "the end of the command", lambda: command.poll() is not None)
    assert (command.returncode, run.phase) == (0, "Running")
    lab.finish(run)
    assert lab.seen.departures[-1].machine == machine
    assert lab.seen.down == 0
    told = [(call["phase"], call["machine"]) for call in calls(lab, run)]
    assert told == [("beforeMachine", machine), ("afterMachine", machine)]


@pytest.mark.deep
def test_only_the_named_machine_goes_and_only_with_a_passing_check_and_a_live_command(new_lab: NewLab) -> None:
    lab = new_lab({CP: 3, WEB: 2}, settings=hooks("beforeMachine", "afterMachine") | CHECKED)
    worker, member = lab.machines(WEB)[1], lab.machines(CP)[1]  # not the oldest, which a controller would choose
    store_talos_credential(lab)

    set_storage(lab, "rebuilding")
    with replacing(lab, worker) as (command, abandoned):
        lab.reported(abandoned, "rebuilding")
        lab.assert_held(5)
        assert command.poll() is None
        command.kill()
    wait_for("the end of the abandoned run", lambda: abandoned.phase in ENDED, 150, 3)
    assert lab.seen.departures == []

    # Cluster API now waits to remove a worker of its own choice, and would spend a permit on that.
    lab.commit(1, WEB)
    set_storage(lab, "ok")
    with replacing(lab, worker) as (command, run):
        assert_replaced(lab, command, run, worker)
    with replacing(lab, member) as (command, run):
        assert_replaced(lab, command, run, member)

    assert [each.machine for each in lab.seen.departures] == [worker, member]
    assert lab.seen.grants == []
    assert lab.seen.violations(exempt=[worker, member]) == []
    assert (lab.available(CP, 0), lab.available(WEB, 0)) == (3, 2)


def is_etcd_healthy(lab: Lab) -> bool:
    (control_plane,) = lab.management.list(lab.control_planes, lab.namespace)
    conditions = {each["type"]: each["status"] for each in control_plane["status"]["conditions"]}
    return conditions["EtcdClusterHealthyCondition"] == "True"


def test_dead_etcd_member_of_a_ready_machine_holds_a_rollout_and_can_be_replaced(new_lab: NewLab) -> None:
    lab = new_lab({CP: 3, WEB: 1})
    broken = lab.machines(CP)[1]
    store_talos_credential(lab)
    lab.annotate("machines", broken, "lab.talos/etcd", "unhealthy")
    wait_for("the provider to notice", lambda: lab.wake_controllers() or not is_etcd_healthy(lab), 90, 3)

    lab.commit(1, CP)
    held = lab.submit()
    lab.reported(held, "[quorum]")
    lab.assert_held(5)
    lab.cli("stop")
    assert (held.ended().phase, lab.seen.grants) == ("Failed", [])
    lab.commit(0, CP)

    with replacing(lab, broken) as (command, run):
        lab.finish(run)
        assert command.wait() == 0

    assert [each.machine for each in lab.seen.departures] == [broken]
    assert lab.seen.violations(exempt=[broken]) == []
    assert (lab.available(CP, 0), is_etcd_healthy(lab)) == (3, True)


@pytest.mark.deep
def test_dead_worker_is_replaced_without_waiting_for_it_to_come_back(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 2}, settings={"parameters": {"repairAfter": "1h"}})
    dead = lab.machines(WEB)[1]
    with connected(lab) as nodes:

        def beat() -> None:
            living = (each for each in lab.seen.machines if each["metadata"]["name"] != dead and "status" in each)
            renew(lab, [each["status"]["nodeRef"]["name"] for each in living if "nodeRef" in each["status"]])

        wait_for("the Nodes to be 95 s old", lambda: beat() or seconds_since_a_node_changed(lab) > 95, 150, 5)
        lab.set_node(dead, "off")
        wait_for("the failure", lambda: beat() or sum(map(is_available, lab.seen.machines)) < len(nodes), 60, 3)
        with replacing(lab, dead) as (command, run):
            lab.until(run, "the end of the run", lambda: beat() or run.phase in ENDED, 400, 3)
            lab.finish(run)
            assert command.wait() == 0

    assert [each.machine for each in lab.seen.departures] == [dead]
    assert lab.available(WEB, 0) == 2


def seconds_since_a_node_changed(lab: Lab) -> float:
    """A Node that became Ready shortly before a failure may have been down with the failed one."""
    conditions = (condition for machine in lab.seen.machines for condition in machine["status"]["conditions"])
    changes = (datetime.fromisoformat(each["lastTransitionTime"]) for each in conditions if each["type"] == "NodeReady")
    return time.time() - max(changes).timestamp()

"""`submit --replace` on the real controllers: the command deletes one Machine, and a run protects its replacement."""

import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests.system.cluster.gate.support.hooked import calls, hooks
from tests.system.cluster.gate.support.lab import CLUSTER, CP, ENDED, WEB, Lab, NewLab
from tests.system.cluster.gate.support.storage import CHECKED, set_storage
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


def assert_replaced(lab: Lab, command: subprocess.Popen[str], run: Run, machine: str) -> None:
    """The command returns after its delete, and the run does the rest, with a hook on either side."""
    lab.until(run, "the end of the command", lambda: command.poll() is not None)
    assert (command.returncode, run.phase) == (0, "Running")
    lab.finish(run)
    assert lab.seen.departures[-1].machine == machine
    assert lab.seen.down == 0
    told = [(call["phase"], call["machine"]) for call in calls(lab, run)]
    assert told == [("beforeMachine", machine), ("afterMachine", machine)]


def test_only_the_named_machine_goes_and_only_with_a_passing_check_and_a_live_command(new_lab: NewLab) -> None:
    lab = new_lab({CP: 3, WEB: 2}, settings=hooks("beforeMachine", "afterMachine") | CHECKED)
    worker, member = lab.machines(WEB)[1], lab.machines(CP)[1]  # not the oldest, which a controller would choose
    credential = talosconfig(lab.management, CLUSTER, namespace=lab.namespace)  # with which the run asks etcd
    entry = f"--from-literal={lab.namespace}.{CLUSTER}={credential}"
    lab.kubectl("create", "secret", "generic", "capi-rollout-talos", entry)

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

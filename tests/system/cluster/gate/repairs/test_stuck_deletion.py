"""The printed output alone ends a deletion that does not end by itself, on the real controllers."""

import pytest

from tests.support.cli.enforced import commands_in
from tests.system.cluster.gate.support.lab import CP, WEB, Lab, NewLab
from tests.system.cluster.support.management import Run

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]
HOOK = "pre-drain.delete.hook.machine.cluster.x-k8s.io/backup"


def follow_the_advice(lab: Lab, run: Run, machine: str) -> list[str]:
    """Wait until the run reports the machine, then type every command that `explain` prints."""
    logged = lab.printed(run, rf"Machine {machine}: has been deleting .*\[stuck-deletion\]")
    assert machine in lab.machines(WEB)
    explanation = lab.management.workflows("explain", "--site", str(lab.site)).stdout
    print(explanation)
    commands = commands_in(explanation)
    assert commands[-1] in logged
    assert all(each.startswith("kubectl") for each in commands)
    assert "gate skip" not in explanation
    for command in commands:
        lab.execute(command)
    return commands


def test_printed_commands_end_deletions_held_by_a_finalizer_and_by_a_hook_without_an_override(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 2}, settings={"parameters": {"stuckAfter": "40s"}})
    first, second = lab.machines(WEB)
    lab.annotate("machines", first, "cluster.x-k8s.io/delete-machine", "true")
    lab.annotate("machines", second, HOOK, "")
    host = lab.kubectl("get", "machine", first, "-o", "jsonpath={.spec.infrastructureRef.name}")
    keep = '[{"op": "add", "path": "/metadata/finalizers/-", "value": "example.org/lost-host"}]'
    lab.kubectl("patch", "devmachine", host, "--type", "json", "-p", keep)
    lab.commit(1, WEB)
    run = lab.submit("workers")

    assert "finalizers" in follow_the_advice(lab, run, first)[-1]
    assert follow_the_advice(lab, run, second)[-1].endswith(f"{HOOK}-")
    lab.finish(run)
    assert (lab.available(WEB, 1), lab.seen.status.get("overrides")) == (2, None)

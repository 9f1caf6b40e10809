"""Tests on real clusters that remediation is withheld, with a logged reason, until no rule forbids it."""

import json
import subprocess
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager

import pytest

from guards.shared.naming import HOLD_ANNOTATION, PAUSED_ANNOTATION, SKIP_REMEDIATION
from tests.system.cluster.stuck_machines.disturbed import lone_machine
from tests.system.cluster.stuck_machines.played import Played
from tests.system.cluster.stuck_machines.remediating import (
    annotate,
    begin,
    fault,
    machines,
    note,
    reboots,
    roll_into_a_fault,
    variant,
    wait_for_word,
)
from tests.system.cluster.support.labs import newer, ready, roll
from tests.system.cluster.support.management import Management, Object, Run, wait_for, wait_for_lab
from tests.system.cluster.support.recording import recording

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]

PRE_DRAIN = "pre-drain.delete.hook.machine.cluster.x-k8s.io/test"
Obstacle = Callable[[Management, str, str], AbstractContextManager[None]]
"""A function that takes the management cluster, a cluster name and the stuck Machine's name, and returns a context
manager in which remediation is forbidden.
"""


def maintenance(management: Management, _: str, stuck: str) -> AbstractContextManager[None]:
    return fault(management, stuck, apid="maintenance")


def unreachable(management: Management, _: str, stuck: str) -> AbstractContextManager[None]:
    return fault(management, stuck, apid="down")


def silent_neighbour(management: Management, lab: str, stuck: str) -> AbstractContextManager[None]:
    names = [one["metadata"]["name"] for one in machines(management, lab, "workers")]
    return fault(management, next(name for name in names if name != stuck), apid="down")


def paused(management: Management, _: str, stuck: str) -> AbstractContextManager[None]:
    return note(management, "machine", stuck, **{PAUSED_ANNOTATION: "true"})


def skipped(management: Management, _: str, stuck: str) -> AbstractContextManager[None]:
    return note(management, "machine", stuck, **{SKIP_REMEDIATION: "true"})


@contextmanager
def out_of_sight(management: Management, lab: str, _: str) -> Iterator[None]:
    """Make the workload cluster's API server unreachable during the block, by rejecting connections to its port."""
    port = str(management.get("cluster", lab)["spec"]["controlPlaneEndpoint"]["port"])
    rule = ["OUTPUT", "-p", "tcp", "--dport", port, "-m", "comment", "--comment", "capi-rollout-cluster"]
    rule += ["-j", "REJECT", "--reject-with", "tcp-reset"]
    subprocess.run(["iptables", "-I", *rule], check=True, capture_output=True)
    try:
        yield
    finally:
        subprocess.run(["iptables", "-D", *rule], check=True, capture_output=True)


@contextmanager
def without_address(management: Management, _: str, stuck: str) -> Iterator[None]:
    """Leave the Machine with only a hostname address during the block, as some infrastructure providers do."""
    name = management.get("machine", stuck)["spec"]["infrastructureRef"]["name"]
    before = management.get("devmachine", name)["status"]["addresses"]

    def tell(addresses: list[Object]) -> None:
        change = json.dumps({"status": {"addresses": addresses}})
        management.kubectl("patch", "devmachine", name, "--subresource=status", "--type=merge", "-p", change)

    tell([{"type": "Hostname", "address": name}])
    try:
        yield
    finally:
        tell(before)


OBSTACLES: dict[str, tuple[str, Obstacle]] = {
    "maintenance": ("[R-maintenance]", maintenance),
    "silent neighbour": ("[R-silence]", silent_neighbour),
    "no address": ("lists no IP address", without_address),
    "paused": ("[R-paused]", paused),
    "skipped": ("[R-hands-off]", skipped),
    "no connection": ("[R-sight]", out_of_sight),
}
"""The conditions that forbid remediation, by name, each as (expected log text, function that creates the condition).

Each is applied in turn while the Cluster has the hold annotation.
"""


def withheld(management: Management, lab: str) -> tuple[dict[str, str], int, Played]:
    """Apply each condition that forbids remediation in turn to one hung worker.

    Return the log lines, the number of reboots during those conditions, and the run's result.
    """
    with recording(management, lab) as seen:
        run = begin(management, lab, "--scope", "workers", "--workers-timeout", "40m")
        stuck = roll_into_a_fault(management, lab, "workers", node="hung")
        told = {}
        wait_for_word(management, run, "workers", "waits for workers")  # an earlier hold would refuse the run
        with note(management, "cluster", lab, **{HOLD_ANNOTATION: "not tonight"}):
            wait_for_word(management, run, "workers", stuck, "'not tonight'", "[R-hold]")
            for what, (words, obstacle) in OBSTACLES.items():
                with obstacle(management, lab, stuck):
                    told[what] = wait_for_word(management, run, "workers", stuck, words)
            done = reboots(management, stuck)
        run.ended(420)
    return told, done, Played(run, stuck, seen)


@pytest.mark.plays.with_args(withheld)
def test_each_condition_that_forbids_remediation_is_logged_and_prevents_the_reboot(
    played: tuple[dict[str, str], int, Played],
) -> None:
    told, done, _ = played
    assert done == 0
    assert "maintenance mode" in told["maintenance"] or "no known authority" in told["maintenance"]
    assert "does not answer" in told["silent neighbour"]
    assert "lists no IP address" in told["no address"]
    assert "is paused" in told["paused"]
    assert SKIP_REMEDIATION in told["skipped"]
    assert "RemoteConnectionProbe is False" in told["no connection"]


@pytest.mark.plays.with_args(withheld)
def test_run_reboots_the_stuck_machine_once_no_condition_forbids_remediation(
    played: tuple[dict[str, str], int, Played],
) -> None:
    *_, after = played
    assert (after.run.exit, after.run.phase) == (0, "Succeeded"), after.run.message
    assert after.reboots == {after.stuck: 1}


@contextmanager
def stranger(management: Management, lab: str) -> Iterator[str]:
    """Create an orphaned Machine with the workers' labels, and yield its name."""
    name = f"{lab}-stranger"
    lone_machine(management, name, lab, **{"cluster.x-k8s.io/deployment-name": f"{lab}-workers"})
    try:
        yield name
    finally:  # while paused, no controller removes its finalizer; once it is deleting, none adds it again
        management.kubectl("delete", "machine", name, "--wait=false")
        management.patch("machine", name, {"metadata": {"finalizers": None}})


def foreign(management: Management, lab: str) -> tuple[Played, str]:
    """Run a scenario in which an orphaned Machine, which is also down, appears while a worker is stuck."""
    with recording(management, lab) as seen:
        run = begin(management, lab, "--scope", "workers")
        stuck = roll_into_a_fault(management, lab, "workers", node="hung")
        wait_for_word(management, run, "workers", "waits for workers")
        with stranger(management, lab) as name:
            run.ended(240)
    return Played(run, stuck, seen), name


@pytest.mark.plays.with_args(foreign)
def test_orphaned_machine_that_is_down_fails_the_run_without_remediation(played: tuple[Played, str]) -> None:
    after, name = played
    assert (after.run.exit, after.run.phase) == (3, "Failed"), after.run.message
    assert "[G2]" in after.run.message
    assert name in after.run.message
    assert after.reboots == {}
    assert "deletionTimestamp" not in after.machine["metadata"]


def own_node(management: Management, lab: str) -> tuple[str, int, Run]:
    """Run a scenario in which the Workflow's pod appears to run on the stuck machine's Node.

    The test clears the fault at the end.
    """
    stuck = roll_into_a_fault(management, lab, "workers", node="hung")
    node = wait_for_lab(
        "its node", lambda: management.get("machine", stuck)["status"].get("nodeRef", {}).get("name"), 60
    )
    template = variant(management, lab, CAPI_ROLLOUT_NODE_NAME=str(node))
    run = begin(management, lab, "--scope", "workers", template=template)
    word = wait_for_word(management, run, "workers", stuck, "[R-own-node]")
    done = reboots(management, stuck)
    annotate(management, stuck, node=None)
    return word, done, run.ended(300)


@pytest.mark.plays.with_args(own_node)
def test_machine_that_hosts_the_workflows_own_pod_is_not_remediated(played: tuple[str, int, Run]) -> None:
    word, done, run = played
    assert "this step itself runs on node" in word
    assert done == 0
    assert (run.exit, run.phase) == (0, "Succeeded"), run.message


def stuck_drain(management: Management, lab: str) -> tuple[Played, Run]:
    """Run two scenarios: a machine that is down outside a rollout, then a rollout blocked by a pre-drain hook."""
    oldest = min(machines(management, lab, "workers"), key=lambda one: one["metadata"]["creationTimestamp"])
    down = oldest["metadata"]["name"]
    with fault(management, down, node="not-ready"):
        wait_for("it to be down", lambda: "unhealthy: " in _preflight(management, lab), 60, 2)
        before = begin(management, lab, "--scope", "workers", "--workers-timeout", "61s").ended(120)
    ready(management, ("talos", lab))
    with recording(management, lab) as seen:
        for one in machines(management, lab, "workers"):
            change = {"metadata": {"annotations": {PRE_DRAIN: ""}}}
            management.patch("machine", one["metadata"]["name"], change)
        run = begin(management, lab, "--scope", "workers", "--workers-timeout", "2m")
        roll(management, lab, newer(management, lab), control_plane=False)
        run.ended(300)
    deleting = [one for one in seen.seen.values() if "deletionTimestamp" in one["metadata"]]
    return Played(run, deleting[0]["metadata"]["name"], seen), before


def _preflight(management: Management, lab: str) -> str:
    flags = ("--cluster-name", lab, "--scope", "workers", "--workers-timeout", "1s")
    return management.guards("preflight", *flags).stdout


@pytest.mark.plays.with_args(stuck_drain)
def test_stuck_drain_is_reported_with_its_reason_and_not_remediated(played: tuple[Played, Run]) -> None:
    after, _ = played
    assert (after.run.exit, after.run.phase) == (4, "Failed"), after.run.message
    assert after.stuck in after.run.message
    assert "pre-drain" in after.run.message or "PreDrain" in after.run.message
    assert after.reboots == {}
    assert sum("deletionTimestamp" in one["metadata"] for one in after.seen.seen.values()) == 1


@pytest.mark.plays.with_args(stuck_drain)
def test_machine_that_was_down_before_the_run_is_not_remediated(played: tuple[Played, Run]) -> None:
    _, before = played
    assert (before.exit, before.phase) == (3, "Failed"), before.message
    assert "unhealthy" in before.message
    assert before.nodes("workers") == [] or before.nodes("workers")[0]["phase"] == "Skipped"

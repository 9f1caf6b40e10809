"""What interrupts the homelab scenario: a bad release, and a stop or a power cut while a Machine is being deleted."""

import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from guards.shared.naming import triggered_workflow_name
from tests.support.release import Shell
from tests.system.cluster.gate.support.lab import CLUSTER, CP, Lab
from tests.system.cluster.stuck_machines.disturbed import cut_power
from tests.system.cluster.support.homelab import (
    QUICK_BIRTHS,
    QUICK_REBOOT,
    Host,
    hosts_of_machines,
    reboot_log,
    servers,
)
from tests.system.cluster.support.management import Run, wait_for
from tests.system.cluster.support.trigger import pass_of_the_backstop

DELETION_HOOK = "pre-drain.delete.hook.machine.cluster.x-k8s.io/test"
OF_RUNS = f"capi-rollout/cluster={CLUSTER}"


def run_names(lab: Lab) -> set[str]:
    return {workflow["metadata"]["name"] for workflow in lab.management.list("workflows", lab.namespace, OF_RUNS)}


def triggered_run(lab: Lab) -> Run:
    """Wait for the run of the control plane's current generation."""
    metadata = lab.management.get(lab.control_planes, CP, lab.namespace)["metadata"]
    name = triggered_workflow_name(CP, metadata["uid"], metadata["generation"])
    wait_for(f"the Workflow {name}", lambda: name in run_names(lab))
    return Run(lab.management, name, lab.namespace)


def commit_and_trigger(lab: Lab, revision: int, *pools: str) -> Run:
    lab.commit(revision, *pools)
    return triggered_run(lab)


def submit(shell: Shell, lab: Lab) -> Run:
    name = shell("capi-rollout submit -o name", lab.site.parent).stdout.strip().split("/")[-1]
    return Run(lab.management, name, lab.namespace)


def rebooted(lab: Lab) -> list[str]:
    """Return the last Machine of the host, for each reboot."""
    return [call["machine"] for server in servers(lab.management, lab.namespace) for call in reboot_log(server)]


def revert_a_bad_release(shell: Shell, lab: Lab) -> dict[str, Host]:
    """Commit a control plane whose machines start no static pods, and revert it once the run has named them.

    Return the hosts of the broken machine and of its successor, among the others.
    """
    old = lab.machines(CP)
    lab.plan_births(CP, QUICK_REBOOT | {"static-pods": "absent"})
    lab.commit(1, CP)
    run = triggered_run(lab)
    lab.until(run, "a Ready successor", lambda: lab.available(CP, 1), 300)
    (broken,) = set(lab.machines(CP)) - set(old)
    hosts = hosts_of_machines(lab)
    lab.printed(run, "kube-apiserver")
    lab.assert_held(45)  # longer than the wait for healthy workloads
    explained = shell("capi-rollout explain", lab.site.parent).stdout
    assert "kube-apiserver" in explained
    assert "revert" in explained
    assert "workload/" not in explained  # no waiver for the control plane's components

    lab.annotate("clusters", CLUSTER, "lab.talos/births", QUICK_BIRTHS)
    lab.commit(0, CP)
    lab.finish(triggered_run(lab))
    assert [departure.machine for departure in lab.seen.departures] == [*set(old) - set(lab.machines(CP)), broken]
    assert lab.available(CP, 0) == 3
    return hosts | hosts_of_machines(lab)


@contextmanager
def first_deletion(lab: Lab, start: Callable[[], Run]) -> Iterator[Run]:
    """Start a run, and yield it once a control-plane Machine is deleting. That Machine stays until the block ends."""
    machines, departed = lab.machines(CP), len(lab.seen.departures)
    for machine in machines:
        lab.annotate("machines", machine, DELETION_HOOK, "test")
    try:
        run = start()
        lab.until(run, "a departure", lambda: lab.seen.departures[departed:])
        lab.until(run, "its record", lambda: "departedAt" in json.dumps(lab.seen.status.get("replacements")))
        yield run
    finally:
        for machine in machines:
            lab.annotate("machines", machine, DELETION_HOOK, None)


def stop_a_rollout(shell: Shell, lab: Lab) -> None:
    """Stop a rollout of the control plane at its first machine, whose host is then freed but not rebooted."""
    departed, reboots = len(lab.seen.departures), rebooted(lab)
    with first_deletion(lab, lambda: commit_and_trigger(lab, 1, CP)) as run:
        shell("capi-rollout stop", lab.site.parent)
        assert run.ended().phase == "Failed"
    (departure,) = lab.seen.departures[departed:]
    wait_for("the end of the deletion", lambda: departure.machine not in lab.machines(CP))
    assert rebooted(lab) == reboots


def finish_only_that_machine(shell: Shell, lab: Lab) -> None:
    folder, departures, reboots = lab.site.parent, [*lab.seen.departures], rebooted(lab)
    assert "--after-machine" in shell("capi-rollout explain", folder).stdout

    earlier = run_names(lab)
    shell("capi-rollout stop --after-machine", folder)
    (name,) = run_names(lab) - earlier
    assert Run(lab.management, name, lab.namespace).ended().phase == "Failed"  # two machines remain
    assert sorted(rebooted(lab)) == sorted([*reboots, departures[-1].machine])
    assert (lab.available(CP, 1), lab.available(CP, 0)) == (1, 2)
    assert lab.seen.departures == departures


def assert_stays_stopped(lab: Lab, bus_namespace: str) -> None:
    """Delete the Workflows as their TTL does. Neither the backstop nor a repeated event may then roll anything."""
    before = len(lab.seen.grants), len(lab.seen.departures), rebooted(lab)
    lab.kubectl("delete", "workflows", "-l", OF_RUNS, "--cascade=foreground")
    print(pass_of_the_backstop(lab.management, lab.namespace))
    assert run_names(lab) == set()

    lab.management.kubectl("-n", bus_namespace, "delete", "pods", "-l", "eventsource-name=capi-rollout")
    repeated = triggered_run(lab).ended()
    print(lab.log(repeated))
    assert repeated.output("preflight", "decision") == "superseded"
    assert (len(lab.seen.grants), len(lab.seen.departures), rebooted(lab)) == before


def assert_commit_stays_stopped(lab: Lab, revision: int, *pools: str) -> None:
    """Commit another version. Its run is refused, and no machine gets a permit or goes."""
    grants, departures = len(lab.seen.grants), len(lab.seen.departures)
    lab.finish(commit_and_trigger(lab, revision, *pools), 3, "stopped")
    lab.assert_held(5)
    assert (len(lab.seen.grants), len(lab.seen.departures)) == (grants, departures)


def submit_and_cut_power(shell: Shell, lab: Lab) -> Run:
    """Submit, and wait until Argo has replaced the run's lost pod. The new pod has a freed host to reboot."""
    with first_deletion(lab, lambda: submit(shell, lab)) as run:
        cut_power(lab.management, run.pod("control-plane"), lab.namespace)

    def exit_codes() -> list[str]:
        attempts = [node for node in run.nodes("control-plane") if node["type"] == "Pod"]
        return [node.get("outputs", {}).get("exitCode", "") for node in attempts]

    lab.until(run, "the lost container", lambda: "255" in exit_codes(), every=2)
    explained = shell("capi-rollout explain", lab.site.parent).stdout
    assert "has lost the pod" in explained or len(exit_codes()) == 2
    lab.until(run, "the next attempt", lambda: len(exit_codes()) == 2, every=5)
    return run

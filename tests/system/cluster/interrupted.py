"""The stop and the power cut of the homelab scenario. Both come while a Machine is being deleted."""

import json
from collections.abc import Iterator
from contextlib import contextmanager

from guards.shared.naming import triggered_workflow_name
from tests.support.release import Shell
from tests.system.cluster.disturbed import cut_power
from tests.system.cluster.gate.lab import CLUSTER, CP, Lab
from tests.system.cluster.homelab import reboot_log, servers
from tests.system.cluster.management import Run, wait_for
from tests.system.cluster.trigger import pass_of_the_backstop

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


def rebooted(lab: Lab) -> list[str]:
    """Return the last Machine of the host, for each reboot."""
    return [call["machine"] for server in servers(lab.management, lab.namespace) for call in reboot_log(server)]


@contextmanager
def first_deletion(lab: Lab, revision: int, *pools: str) -> Iterator[Run]:
    """Commit, and yield the triggered run once a control-plane Machine is deleting. It stays until the block ends."""
    machines, departed = lab.machines(CP), len(lab.seen.departures)
    for machine in machines:
        lab.annotate("machines", machine, DELETION_HOOK, "test")
    try:
        lab.commit(revision, *pools)
        run = triggered_run(lab)
        lab.until(run, "a departure", lambda: lab.seen.departures[departed:])
        lab.until(run, "its record", lambda: "departedAt" in json.dumps(lab.seen.status.get("replacements")))
        yield run
    finally:
        for machine in machines:
            lab.annotate("machines", machine, DELETION_HOOK, None)


def stop_a_rollout(shell: Shell, lab: Lab, bus_namespace: str) -> None:
    """Stop a rollout of the control plane at its first machine, and later finish only that machine."""
    folder = lab.site.parent
    with first_deletion(lab, 1, CP) as run:
        shell("capi-rollout stop", folder)
        assert run.ended().phase == "Failed"
    (departure,) = lab.seen.departures
    wait_for("the end of the deletion", lambda: departure.machine not in lab.machines(CP))
    assert_stays_stopped(lab, bus_namespace)
    assert rebooted(lab) == []
    assert "--after-machine" in shell("capi-rollout explain", folder).stdout

    earlier = run_names(lab)
    shell("capi-rollout stop --after-machine", folder)
    (name,) = run_names(lab) - earlier
    assert Run(lab.management, name, lab.namespace).ended().phase == "Failed"  # two machines remain
    assert rebooted(lab) == [departure.machine]
    assert (lab.available(CP, 1), lab.available(CP, 0)) == (1, 2)

    assert_stays_stopped(lab, bus_namespace)  # now only the stop holds the next machine
    assert "stopped" in shell("capi-rollout status", folder).stdout
    assert [gone.machine for gone in lab.seen.departures] == [departure.machine]


def assert_stays_stopped(lab: Lab, bus_namespace: str) -> None:
    """Delete the Workflows as their TTL does. Neither the backstop nor a repeated event may then roll anything."""
    grants = len(lab.seen.grants)
    lab.kubectl("delete", "workflows", "-l", OF_RUNS, "--cascade=foreground")
    print(pass_of_the_backstop(lab.management, lab.namespace))
    assert run_names(lab) == set()

    lab.management.kubectl("-n", bus_namespace, "delete", "pods", "-l", "eventsource-name=capi-rollout")
    repeated = triggered_run(lab).ended()
    print(lab.log(repeated))
    assert repeated.output("preflight", "decision") == "superseded"
    assert len(lab.seen.grants) == grants


def commit_and_cut_power(shell: Shell, lab: Lab, revision: int, *pools: str) -> None:
    """Commit, and wait until Argo has replaced the run's lost pod. The new pod has a freed host to reboot."""
    with first_deletion(lab, revision, *pools) as run:
        cut_power(lab.management, run.pod("control-plane"), lab.namespace)

    def exit_codes() -> list[str]:
        attempts = [node for node in run.nodes("control-plane") if node["type"] == "Pod"]
        return [node.get("outputs", {}).get("exitCode", "") for node in attempts]

    lab.until(run, "the lost container", lambda: "255" in exit_codes(), every=2)
    explained = shell("capi-rollout explain", lab.site.parent).stdout
    assert "has lost the pod" in explained or len(exit_codes()) == 2
    lab.until(run, "the next attempt", lambda: len(exit_codes()) == 2, every=5)

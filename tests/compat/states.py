"""Run the real steps against the simulator, and save the Lease, the RolloutPermit and the Workflow as stored."""

import json
from contextlib import redirect_stdout
from functools import partial
from io import StringIO
from pathlib import Path
from types import SimpleNamespace

from guards.core.permits import MACHINE_SET, Permit
from guards.kube.access import LEASE, ROLLOUT_PERMIT, WORKFLOW
from guards.kube.permits import read_gate
from guards.shared.naming import lease_name, permit_name
from tests.support.hooks.argo import AFTER, Hooked
from tests.support.rollouts.checked import Checked
from tests.support.rollouts.harness import Cluster
from tests.support.simulator import permit_edits
from workflows.gate.record import Author, opened
from workflows.site import Site

SOAK = json.dumps({"": {"soak": "15m"}})
RECEIVER = SimpleNamespace(send=lambda message: None)


def held() -> Cluster:
    """Return a simulated cluster in its second rollout, with one machine replaced and soaking, a failing check and an
    unused override.
    """
    cluster = Checked("w", workers={"w": 3})
    cluster.checked().succeeded()
    cluster.commit("cp", "w")
    cluster.advance(10)
    cluster.rebuilds("cp")
    cluster.receiver = RECEIVER
    cluster.on_removal("cp-1", cluster.after, 590, _open_gate, cluster)
    cluster.on_removal("cp-1", _lose_pod, cluster, 620)
    cluster.checked(scope="all", canary=SOAK)
    return cluster


def _lose_pod(cluster: Cluster, seconds: float) -> None:
    cluster.abandon_at = cluster.seconds + seconds


def _open_gate(cluster: Cluster) -> None:
    """Write a gate override for one worker into the RolloutPermit, as `gate open --machine` does."""
    old = next(each for each in cluster.all("MachineSet") if each.replicas)
    target = Permit(MACHINE_SET, old.name, old.uid, old.generation, old.replicas - 1)
    body = opened(read_gate(cluster, "default", "homelab"), (target,), Author("alice", "failing disk", cluster.now()))
    permit_edits.patch(cluster, **body["status"])


def revoked() -> Cluster:
    """Simulate a run whose unused permit is revoked because a check started to fail."""
    cluster = Checked("w")
    cluster.back_off()
    cluster.healthy = lambda: not cluster.grants
    cluster.once(lambda: cluster.grants, partial(_lose_pod, cluster, 20))
    cluster.checked()
    return cluster


def suspended() -> Cluster:
    """Simulate a run that waits for approval without a pod, after its first control-plane machine has soaked."""
    cluster = Checked("cp", "w")
    cluster.receiver = RECEIVER
    canary = json.dumps({"": {"soak": "15m", "afterFirstMachine": True}})
    assert cluster.checked(scope="all", canary=canary).suspension
    return cluster


def permitted() -> Cluster:
    """Simulate a run that is lost while a worker's permit is unused, after its `beforeMachine` hook."""
    cluster = Hooked("w")
    cluster.stall("w")
    cluster.run(until=lambda: cluster.grants)
    return cluster


def hook_pending() -> Cluster:
    """Simulate a run that is lost while the first worker's `afterMachine` hook runs."""
    cluster = Hooked("w")
    cluster.seconds_of[AFTER] = 60
    cluster.run(until=lambda: cluster.called(AFTER))
    return cluster


def hook_failed() -> Cluster:
    """Simulate a finished run whose second `afterMachine` hook failed."""
    cluster = Hooked("w")
    cluster.fail(AFTER, "w-2")
    assert cluster.run().exit
    return cluster


def record(config: Path, folder: Path) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    site = Site.load(config)
    documents = {"parameters": site.own_parameters(site.clusters[0])}
    for scenario in (held, revoked, suspended, permitted, hook_pending, hook_failed):
        with redirect_stdout(StringIO()):
            cluster = scenario()
        documents[scenario.__name__] = {
            kind.name: cluster.get(kind, "default", name("homelab"))
            for kind, name in ((LEASE, lease_name), (ROLLOUT_PERMIT, permit_name))
        } | {WORKFLOW.name: cluster.get(WORKFLOW, "argo", cluster.runs[-1].name)}
    for name, document in documents.items():
        (folder / f"{name}.json").write_text(json.dumps(document, indent=2) + "\n")

"""Run the real steps against the simulator, and save the Lease, the RolloutPermit and the Workflow as stored.

Also save the receipts that the storage steps leave in a replacement record.
"""

import json
from contextlib import redirect_stdout
from functools import partial
from io import StringIO
from pathlib import Path
from tempfile import TemporaryDirectory
from types import SimpleNamespace

from guards.core.permits import MACHINE_SET, Permit
from guards.kube.access import LEASE, ROLLOUT_PERMIT, WORKFLOW
from guards.kube.gate_edits import Author, with_gate_opened
from guards.kube.permits import read_gate
from guards.shared.naming import lease_name, permit_name
from guards.simulator import LAB, Simulation
from guards.simulator.simulation import RUN_NAMESPACE
from guards.simulator.timing import NEVER
from guards.storage.receipt import VERSION, Receipt
from guards.storage.steps import StepContext, load_storage_system
from tests.guards.storage.longhorn.world import World as Longhorn
from tests.guards.storage.rook.scripted import Scripted
from tests.rollouts.hosts.scenes import Scene
from tests.rollouts.repair.outage import Outage
from tests.rollouts.retry.stalled import ONLY_A_HOOK, reverted
from tests.rollouts.unattended.installation import Installation
from tests.support.hooks.argo import AFTER, Hooked
from tests.support.rollouts.checked import Checked
from tests.support.rollouts.harness import Cluster
from tests.support.simulator import extra_faults, permit_edits
from tests.support.status.ended import ended, finish
from tests.support.status.world import RUN, Person
from tests.support.storage.cloudnativepg import World as Databases
from tests.support.workloads import WithWorkloads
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
    old = next(each for each in cluster.records_of_kind("MachineSet") if each.replicas)
    target = Permit(MACHINE_SET, old.name, old.uid, old.generation, old.replicas - 1)
    body = with_gate_opened(
        read_gate(cluster, "default", "homelab"), (target,), Author("alice", "failing disk", cluster.now())
    )
    permit_edits.patch(cluster, **body["status"])


def revoked() -> Cluster:
    """Simulate a run whose unused permit is revoked because a check started to fail."""
    cluster = Checked("w")
    cluster.back_off()
    cluster.healthy = lambda: not cluster.grants
    cluster.schedule_when(lambda: cluster.grants, partial(_lose_pod, cluster, 20))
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


def over_budget() -> Simulation:
    """Simulate a finished run in watch mode that failed because a second worker died, and printed the brake."""
    with TemporaryDirectory() as outputs:
        return ended("second-failure", Path(outputs))


def deadlocked() -> Simulation:
    """Simulate a finished run in enforce mode whose first new worker failed, and that printed the ways out."""
    cluster = Person(enforce=True, timings=LAB, control_plane="cp", workers={"w": 3})
    cluster.change_pool_spec("w", config="w-2")
    cluster.advance(3)
    cluster.schedule_when(
        lambda: (new := cluster.machine("w-4")) and new.is_reported_ready(),
        lambda: cluster.engine.after(3, partial(extra_faults.pressure, cluster, "w-4")),
    )
    with TemporaryDirectory() as outputs:
        return finish(cluster, Path(outputs), enforce="true", workersTimeout="5m", canary=SOAK)


def last_copy() -> Cluster:
    """Simulate a repair run that replaces one of two broken workers, and fails because the other was not named."""
    world = Outage({"a": 3})
    world.git.commit("a")
    world.fail("a-1", "a-2")
    world.mark("a-1")
    world.repair("a-1").refused("repair")
    return world.cluster


def retry_offered() -> Cluster:
    """Simulate a run after a revert, which fails because the `afterMachine` hook still fails on the successor."""
    world = reverted(**ONLY_A_HOOK)
    assert world.run().exit
    return world.cluster


def retried() -> Cluster:
    """Simulate a retry that is stopped once the named successor is leaving, so that two machines' hooks are pending."""
    world = reverted(**ONLY_A_HOOK)
    world.on("removal", lambda: world.cluster.runs[-1].stop_soon(1), delay=5)
    world.run("-p repairMachines=a-3")
    assert world.removed == ["a-1", "a-3"]
    return world.cluster


def stopped() -> Cluster:
    """Simulate a run that is stopped while the first of three workers is leaving."""
    world = Outage({"a": 3})
    world.git.commit("a")
    world.on("removal", lambda: world.cluster.runs[-1].stop_soon(1), delay=5)
    world.run()
    assert world.removed == ["a-1"]
    return world.cluster


def host_released() -> Cluster:
    """Simulate a run that is stopped while a freed host without a BMC awaits its reboot, because Sidero is down."""
    lab = Scene()
    lab.when_released(lab.release_and_stop_sidero)
    lab.run(until=lambda: lab.seconds > lab.released_at + 60)
    lab.stop_run()
    return lab


def host_rebooted() -> Cluster:
    """Simulate a run that is lost just after it has rebooted a freed host."""
    lab = Scene()
    lab.run(until=lambda: lab.freed.requests)
    return lab


def workload_broken() -> Cluster:
    """Simulate a run that is stopped while a DaemonSet's pod crashes on the first successor."""
    lab = WithWorkloads("w")
    lab.crashing = {"w-4"}
    lab.run(600, stuckAfter="4m")
    lab.stop_run()
    return lab


def successor_passed() -> Cluster:
    """Simulate a run that is stopped at its second machine, so that the first successor is still watched."""
    lab = WithWorkloads("w")
    lab.run(until=lambda: len(lab.removed) == 2)
    lab.stop_run()
    return lab


def request_stopped() -> Cluster:
    """Simulate a triggered run that a person stops at its first machine, and two passes of the backstop."""
    site = Installation()
    site.push("cp", "w")
    site.until_removed()
    site.stop()
    site.live(1500)
    site.end_processes()
    return site


def request_stopped_and_changed() -> Cluster:
    """Simulate a stop, and then a commit that gives the workers another spec."""
    site = Installation()
    site.push("cp", "w")
    site.until_removed()
    site.stop()
    site.live(300)
    site.push("w")
    site.live(1200)
    site.end_processes()
    return site


def request_finished() -> Cluster:
    """Simulate a triggered run that replaces every machine."""
    site = Installation()
    site.push("cp", "w")
    site.live(3000)
    site.end_processes()
    assert len(site.removed) == 5
    return site


def request_continued() -> Cluster:
    """Simulate a run of the workers that loses its pod, and the backstop's run that fails on a dead successor."""
    site = Installation()
    site.plan("w-4", boot=NEVER)
    site.push("w")
    site.submit(scope="workers")
    site.until_removed().lose_pod()
    site.live(3600)
    site.end_processes()
    assert site.automatic_runs
    return site


def storage_calls() -> dict[str, StepContext]:
    """Return a call of the step before a machine for each storage system, on a Node that holds data."""
    longhorn = Longhorn()
    longhorn.volume("data", "w1", "w2")
    calls = Scripted().call(), longhorn.call(), Databases().cluster("w1", "w2", "w3").call("w2")
    return {call.entry.kind: call for call in calls}


def _receipt(call: StepContext) -> str:
    owner = call.entry.name, "default/homelab", "w-1", call.hook_values["node"]
    return Receipt(VERSION, *owner, "uid", "boot", load_storage_system(call.entry).record(call)).to_json()


def _objects(cluster: Simulation) -> dict[str, object]:
    names = {
        LEASE: ("default", lease_name("homelab")),
        ROLLOUT_PERMIT: ("default", permit_name("homelab")),
        WORKFLOW: (RUN_NAMESPACE, cluster.runs[-1].name if isinstance(cluster, Cluster) else RUN),
    }
    return {kind.name: cluster.get(kind, *at) for kind, at in names.items() if cluster.find(kind.name, at[1])}


def record(config: Path, folder: Path) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    site = Site.load(config)
    documents = {
        "parameters": site.own_parameters(site.clusters[0]),
        "receipts": {kind: _receipt(call) for kind, call in storage_calls().items()},
    }
    scenarios = held, revoked, suspended, permitted, hook_pending, hook_failed, over_budget, deadlocked, last_copy
    scenarios += retry_offered, retried, stopped, host_released, host_rebooted
    scenarios += request_stopped_and_changed, request_finished
    for scenario in (*scenarios, workload_broken, successor_passed, request_stopped, request_continued):
        with redirect_stdout(StringIO()):
            documents[scenario.__name__] = _objects(scenario())
    for name, document in documents.items():
        (folder / f"{name}.json").write_text(json.dumps(document, indent=2) + "\n")

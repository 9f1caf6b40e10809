"""A test environment with a hung machine in a simulated cluster, and real processes for the step that may reboot or
delete it.
"""

import json
import os
import subprocess
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path

from pydantic.alias_generators import to_snake

from guards.core.lease_state import RemediationRecord
from guards.kube.access import LEASE
from guards.kube.lease.annotations import parse_lease_state
from guards.parameters import KNOBS
from guards.simulator import LAB, Simulation
from guards.simulator.rehearsals.scenarios import CONTROL_PLANE, WORKERS
from tests.support.api.canary import TOKEN
from tests.support.remediation.bench import LEASE_NAME, UID, Bench, hang_at_birth
from tests.support.simulator.management import Management
from tests.support.talos.pki import Authority, talosconfig
from tests.system.signals.metal import Metal

HERE = Path(__file__).parent
ROOT = HERE.parents[2]
NEW = {"workers": f"{WORKERS}-4", "control-plane": f"{CONTROL_PLANE}-4"}
ALWAYS = datetime(2020, 1, 1, tzinfo=UTC), datetime(2040, 1, 1, tzinfo=UTC)
"""A certificate validity period that covers both the real date and the simulated one."""
PATIENCE = {"stuckAfter": "3m", "workersTimeout": "20m", "controlPlaneTimeout": "20m", "maxRemediations": "2"}
PATIENCE |= {"remediate": "reboot-delete"}


@dataclass(frozen=True)
class Arrived:
    """One reboot or delete request, and the state of the Lease when it reached its server."""

    action: str
    uid: str
    holder: str
    on_record: tuple[RemediationRecord, ...]


@dataclass
class Stage:
    """A simulated cluster with a hung machine, in which tests run the workflow step `step` as real processes."""

    step: str
    heals: bool
    folder: Path
    seed: int = 7
    parameters: dict[str, str] = field(default_factory=dict)
    """Workflow parameters to pass to every pod in addition to the defaults."""
    acts: list[Arrived] = field(default_factory=list)
    pods: list[subprocess.Popen[str]] = field(default_factory=list)

    def __post_init__(self) -> None:
        world = Simulation(remediator=True, seed=self.seed, timings=LAB)
        self.bench = Bench(self.step, world, dict(PATIENCE)).roll()
        hang_at_birth(self.bench, NEW[self.step], heals=self.heals)
        lock, authority = threading.RLock(), Authority()
        self.metal = Metal(self.bench.talos, lock, authority)
        self.management = Management(world, lock, self.metal.to_wire)
        self.metal.on_reboot = lambda uid: self._arrived("reboot", uid)
        self.metal.on_request = self.management.busy
        self.management.works = lambda: any(works(pod) for pod in self.pods)
        self.management.on_delete = lambda uid: self._arrived("delete", uid)
        (self.folder / "default.homelab").write_text(
            talosconfig(authority, client=authority.client(["os:operator"], *ALWAYS))
        )
        self._write_kubeconfig()

    def close(self) -> None:
        for pod in self.pods:
            pod.kill()
            pod.communicate()
        self.management.close()
        self.metal.close()

    # pods

    def start(self) -> subprocess.Popen[str]:
        """Start a process for the step, as Argo would start a pod. Its output is piped to `stdout`."""
        if self.pods:
            with self.management.lock:
                self.bench.again()
        settings = self.bench.settings().model_dump(mode="json", by_alias=True, include=set(map(to_snake, OWN)))
        own = {**PATIENCE, **{name: str(settings[name]) for name in OWN}, **self.parameters}
        file = self.folder / f"parameters-{len(self.pods)}.json"
        file.write_text(json.dumps([{"name": name, "value": value} for name, value in own.items()]))
        clean = {name: value for name, value in os.environ.items() if name not in {knob.env for knob in KNOBS}}
        pod = subprocess.Popen(
            [sys.executable, "-m", "guards", self.step, str(file), "--kubeconfig", str(self.folder / "kubeconfig")],
            cwd=ROOT,
            env={**clean, "PYTHONPATH": f"{HERE / 'site'}:{ROOT}", "FOLDER_OF_THE_TEST": str(self.folder)},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        self.pods.append(pod)
        return pod

    def reached(self, holds: Callable[[], bool], pod: subprocess.Popen[str], seconds: float = 60) -> bool:
        """Wait until `holds` is true, checking it after every request. Return False if the pod exits first."""
        ended = False

        def either() -> bool:
            nonlocal ended
            ended = pod.poll() is not None
            return ended or holds()

        # An exited pod sends no requests, but simulated time goes on and each tick also wakes this wait.
        assert self.management.until(either, seconds), f"nothing for {seconds} s: {self.management.seen[-3:]}"
        return not ended

    @property
    def intended(self) -> bool:
        """Return whether the Lease records a remediation action, whatever its outcome."""
        return bool(self.lease()[1])

    def lease(self) -> tuple[str, tuple[RemediationRecord, ...]]:
        """Return the Lease's holder and recorded remediation actions. Both are empty if there is no Lease."""
        with self.management.lock:
            if self.bench.simulation.find("Lease", LEASE_NAME) is None:
                return "", ()
            lease = self.bench.simulation.get(LEASE, "default", LEASE_NAME)
            return lease["spec"]["holderIdentity"], parse_lease_state(lease).remediations

    # invariants

    def _arrived(self, action: str, uid: str) -> None:
        self.acts.append(Arrived(action, uid, *self.lease()))

    def violations(self) -> list[str]:
        """Return the violated remediation safety invariants, based on the requests that the servers
        received.
        """
        world, found = self.bench.simulation, []
        for act in self.acts:
            if sum((one.action, one.uid) == (act.action, act.uid) for one in self.acts) > 1:
                found.append(f"once-only: more than one {act.action} of {act.uid} was sent")
            if not any((each.action, each.machine_uid) == (act.action, act.uid) for each in act.on_record):
                found.append(f"recorded-intent: {act.action} of {act.uid} was sent without an intent on record")
            if not act.holder.endswith(f"/{UID}"):
                found.append(f"lease-held: {act.action} of {act.uid} was sent while {act.holder!r} held the Lease")
            if act.uid != world.make_uid("Machine", NEW[self.step]):
                found.append(f"acting-scope: {act.action} of {act.uid}, which does not hang")
        if len(self.acts) > 2:
            found.append(f"action-limit: {len(self.acts)} acts, maxRemediations is 2")
        if world.etcd_quorum_lost:
            found.append("etcd-quorum: etcd lost its quorum")
        return found

    def _write_kubeconfig(self) -> None:
        (self.folder / "kubeconfig").write_text(
            json.dumps(
                {
                    "clusters": [{"name": "c", "cluster": {"server": self.management.url}}],
                    "users": [{"name": "u", "user": {"token": TOKEN}}],
                    "contexts": [{"name": "x", "context": {"cluster": "c", "user": "u"}}],
                    "current-context": "x",
                }
            )
        )


def works(pod: subprocess.Popen[str]) -> bool:
    """Return whether a thread of the process is running or runnable, so that CPU starvation does
    not count as idleness.
    """
    with suppress(OSError):  # the process or one of its threads has just ended
        threads = os.listdir(f"/proc/{pod.pid}/task")
        return any(state(pod.pid, thread) in ("R", "D") for thread in threads)
    return False


def state(process: int, thread: str) -> str:
    return Path(f"/proc/{process}/task/{thread}/stat").read_text().rpartition(") ")[2][:1]


OWN = ("clusterName", "scope", "workflowName", "workflowNamespace", "workflowUid", "nodeName")

"""The API client and the clock of one pod. Each request takes time, and is a point of the schedule."""

from collections.abc import Callable
from functools import partial

from guards.kube.errors import KubeError, Unreachable
from guards.simulator import Simulation
from tests.rollouts.schedules.cluster import HandoverCluster
from tests.rollouts.schedules.oracle import Sent, identity
from tests.support.rollouts.late_writes import LateWrite

REQUEST = 0.02


class Pod:
    """Discovery, permission reviews and the start of a watch change nothing, and take no time here."""

    def __init__(self, cluster: HandoverCluster, run: str, name: str) -> None:
        self._cluster, self._run, self.name = cluster, run, name
        self.frozen_until = 0.0
        self.loses_answer = False
        self._templates: dict = {}
        """The template of each MachineDeployment when this pod last listed them."""

    def __getattr__(self, name: str):
        return getattr(self._cluster, name)

    def write(self, text: str) -> None:
        """Take the pod's log."""
        for line in filter(None, text.splitlines()):
            self._cluster.note(f"    {self.name}: {line[9:]}")

    def flush(self) -> None:
        pass

    def wait(self, seconds: float) -> frozenset:
        woken = self._cluster.wait_for_watches(seconds)
        self._thaw()
        return woken

    def get(self, kind, namespace, name):
        return self._request(f"get {kind.name}", partial(self._cluster.get, kind, namespace, name))

    def list(self, kind, namespace, labels, read):
        def send():
            if kind.name == "MachineDeployment":
                self._templates = {pool.name: pool.template for pool in self._cluster.pools()}
            return self._cluster.list(kind, namespace, labels, read)

        return self._request(f"list {kind.name}", send)

    def create(self, kind, namespace, body):
        return self._request(f"create {kind.name}", partial(self._cluster.create, kind, namespace, body))

    def update(self, kind, namespace, body):
        send = partial(self._cluster.update, kind, namespace, body)
        return self._request(f"update {kind.name}", partial(self._write, kind, namespace, body, send, bool))

    def update_status(self, kind, namespace, body, *, dry_run=False):
        cluster = self._cluster
        send = partial(Simulation.update_status, cluster, kind, namespace, body, dry_run=dry_run)
        if dry_run:
            return self._request("probe", send)
        judge = partial(cluster.oracle.stored, Sent(cluster.seconds, self._run, self._templates))
        name = _purpose(cluster.admission.permit_revisions[-1].status, body["status"])
        return self._request(name, partial(self._write, kind, namespace, body, send, judge))

    def _write(self, kind, namespace: str, body: dict, send: Callable, on_stored: Callable) -> dict | LateWrite:
        for fault in self._cluster.due:
            if fault.kind == "late-write":
                return LateWrite(self._cluster, kind, namespace, body, fault.value, on_stored)
        stored = send()
        on_stored()
        return stored

    def _request(self, name: str, send: Callable[[], object]):
        cluster = self._cluster
        cluster.advance(REQUEST)
        try:
            answer = send()
        except KubeError as error:
            answer = error
        if cluster.runs[0].has_begun:
            cluster.reach(name)
        cluster.process.raise_if_killed()
        if self.loses_answer:
            self.loses_answer = False
            answer = Unreachable(f"{name}: timed out")
        self._thaw()
        if isinstance(answer, KubeError):
            raise answer
        return answer.answer() if isinstance(answer, LateWrite) else answer

    def _thaw(self) -> None:
        while self.frozen_until > self._cluster.seconds:
            self._cluster.advance(self.frozen_until - self._cluster.seconds)


def _purpose(old: dict, new: dict) -> str:
    before, after = _expiries(old), _expiries(new)
    if after.keys() - before.keys():
        return "grant"
    if before.keys() - after.keys():
        return "revocation"
    if before != after:
        return "renewal"
    return "update RolloutPermit" if old.get("currentSets") == new.get("currentSets") else "tie"


def _expiries(status: dict) -> dict:
    return {identity(each): each.get("expiresAt") for each in status.get("permits", ()) if "revokedAt" not in each}

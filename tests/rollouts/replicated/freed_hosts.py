"""The model of replicated data on hosts without a BMC, where a copy outlives its Machine until the host is wiped.

A run sees the data through LINSTOR's API, which forgets a Node's replicas when that Node is deleted.
"""

from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, nullcontext
from unittest.mock import patch

from guards.checks.session import WorkloadCluster
from guards.shared.storage import encode_storage
from tests.rollouts.hosts.scenes import Scene
from tests.rollouts.replicated.storage import Storage
from tests.support.rollouts.kubelets import Connected
from tests.support.rollouts.watched import WatchedRun
from tests.support.storage.linstor import Linstor, Replica
from tests.support.storage.linstor_api import WIPED, LinstorApi

WORKERS = ["w-1", "b-1", "c-1"]


class ReplicatedScene(Scene, Connected):
    """Three workers with a ring of volumes. Each disk has the name of the Machine that wrote it."""

    def __init__(self, api: LinstorApi, copies: int) -> None:
        self.before_each_request: list[Callable[[], object]] = []
        super().__init__(workers={"w": 1, "b": 1, "c": 1})
        self.linstor_api, self.copies = api, copies
        self.data = Storage(WORKERS, copies, rebuild=30, replenish_after=3600)
        self.failed_disks: set[str] = set()
        self.erased_last_copies: list[str] = []
        self._disks = {name: self.host(name) for name in WORKERS}
        self.check(lambda: all(copy.complete for volume in self.data.volumes for copy in volume))
        self.event_callbacks.append(self._follow_the_hosts)

    def start(self, **parameters: str) -> WatchedRun:
        return super().start(**{"preconditions": "hosts,storage", "storage": encode_storage([WIPED])} | parameters)

    def _count_request(self) -> None:
        for action in self.before_each_request:
            action()
        super()._count_request()

    def _follow_the_hosts(self) -> None:
        for host in map(self.host, WORKERS):
            if host.machine:
                self._disks[host.machine.name] = host
        wiped = [name for name, host in self._disks.items() if host.wiping]
        self.erased_last_copies += filter(self._has_a_last_copy, wiped)
        for name in wiped:
            del self._disks[name]
        intact = [name for name in self._disks if name not in self.failed_disks]
        self.data.update(self.seconds, {name: self._serves(name) for name in intact})

    def _serves(self, name: str) -> bool:
        machine = self.machine(name)
        return bool(machine and machine.is_serving) and name not in self.failed_disks

    def _has_a_last_copy(self, name: str) -> bool:
        """A copy on a machine that is down or deleted does not count, because it may never come back."""
        for volume in self.data.volumes:
            holders = {copy.host for copy in volume if copy.complete}
            if name in holders and not any(map(self._serves, holders - {name})):
                return True
        return False

    def as_linstor_sees_it(self) -> Linstor:
        """In the worst case, LINSTOR notices a dead machine no sooner than Kubernetes does."""
        nodes = {machine.name: machine.node for machine in self.machines() if machine.node}
        linstor = Linstor(*(node.name for node in nodes.values()))
        for node in nodes.values():
            if node.status != "True":
                linstor.fail(node.name)
        for number, copies in enumerate(self.data.volumes):
            volume = linstor.volume(f"data-{number}", place_count=self.copies)
            for copy in copies:
                disk = copy.host or copy.lost_with
                state = "Diskless" if disk in self.failed_disks else "UpToDate" if copy.complete else "Inconsistent"
                if disk in nodes:
                    volume.replicas[nodes[disk].name] = Replica([state])
        return linstor


@contextmanager
def replicated_scene(copies: int) -> Iterator[ReplicatedScene]:
    with closing(LinstorApi(Linstor())) as api, closing(api.client()) as client:
        lab = ReplicatedScene(api, copies)

        def session(*_: object) -> nullcontext:
            api.linstor = lab.as_linstor_sees_it()
            return nullcontext(client)

        with patch.object(WorkloadCluster, "session", session):
            yield lab

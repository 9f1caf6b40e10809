"""What became of the machines of a lab, as an independent watcher saw it."""

import threading
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field

from tests.cluster.api import Object
from tests.cluster.management import LabFailed, Management, wait_for_lab


@dataclass
class Recording:
    """Every change of the Machines of one cluster, as a watch of our own saw it."""

    machines: dict[str, Object] = field(default_factory=dict)
    first: dict[str, Object] = field(default_factory=dict)
    seen: dict[str, Object] = field(default_factory=dict)
    """Machine UID -> the first and the last that was seen of it, of machines that are gone too."""
    pairs: dict[str, list[tuple[int, int]]] = field(default_factory=lambda: {"control-plane": [], "workers": []})
    """Scope -> the (deleting, notReady) pairs in order, repetitions left out."""

    most: int = 0
    """Control-plane machines that were there at the same time, deleting ones left out."""
    first_ready: dict[str, Object] = field(default_factory=dict)
    """Machine UID -> the machine when it was seen Ready for the first time."""

    def take(self, event: Object) -> None:
        machine = event["object"]
        uid = machine["metadata"]["uid"]
        if event["type"] == "DELETED":
            self.machines.pop(uid, None)
        else:
            self.machines[uid] = self.seen[uid] = machine
            self.first.setdefault(uid, machine)
            if is_ready(machine):
                self.first_ready.setdefault(uid, machine)
        for scope, pairs in self.pairs.items():
            pair = self._pair(scope)
            if not pairs or pairs[-1] != pair:
                pairs.append(pair)

        living = [m for m in self._of("control-plane") if "deletionTimestamp" not in m["metadata"]]
        self.most = max(self.most, len(living))

    def _of(self, scope: str) -> list[Object]:
        label = "cluster.x-k8s.io/control-plane"
        return [m for m in self.machines.values() if (label in m["metadata"]["labels"]) == (scope == "control-plane")]

    def _pair(self, scope: str) -> tuple[int, int]:
        mine = self._of(scope)
        return sum("deletionTimestamp" in m["metadata"] for m in mine), sum(not is_ready(m) for m in mine)

    def worst(self, scope: str) -> tuple[int, int]:
        """The largest count of deleting and of not Ready machines, each by itself."""
        return max(d for d, _ in self.pairs[scope]), max(n for _, n in self.pairs[scope])

    @property
    def new(self) -> list[Object]:
        """The machines that came after the lab's six, the oldest first."""
        return list(self.seen.values())[6:]

    def check(self) -> None:
        """LabFailed for a control plane that grew (see `establish`), and for a fault of birth that came too late."""
        if self.most > 3:
            raise LabFailed(f"{self.most} control-plane machines were there at once, 3 were wanted")
        for machine in self.new:
            born, ready = noted(machine, "born"), self.first_ready.get(machine["metadata"]["uid"])
            if ready and '"node"' in born and not _was_healed(ready):
                raise LabFailed(f"{machine['metadata']['name']} was born with {born}, and was Ready all the same")


def noted(machine: Object, key: str) -> str:
    """Its annotation `lab.talos/KEY`; empty without one."""
    return str(machine["metadata"].get("annotations", {}).get(f"lab.talos/{key}", ""))


def _was_healed(machine: Object) -> bool:
    """Of its fault of birth: by a reboot, or by a scenario that has taken it away."""
    return bool(noted(machine, "born") and (noted(machine, "reboot-calls") or not noted(machine, "node")))


def is_ready(machine: Object) -> bool:
    rows = machine.get("status", {}).get("conditions", [])
    return any(row["type"] == "Ready" and row["status"] == "True" for row in rows)


@contextmanager
def recording(management: Management, cluster: str, namespace: str = "default") -> Iterator[Recording]:
    """Watch the Machines of a whole lab while the block runs, which begins when its six machines have been seen.

    Raises LabFailed when the recording is not whole, or does not pass its `check`.
    """
    result, labels = Recording(), f"cluster.x-k8s.io/cluster-name={cluster}"
    with ExitStack() as watch:
        events = watch.enter_context(management.api.watch("machines", namespace, 3600, label_selector=labels))
        thread = threading.Thread(target=_take_all, args=(result, events), daemon=True)
        thread.start()
        try:
            wait_for_lab(f"the six machines of {cluster}", lambda: len(result.machines) == 6, 30, 0.1)
            yield result
        finally:
            whole = thread.is_alive()
            watch.close()
            thread.join()
            if not whole:
                raise LabFailed(f"the watch of the machines of {cluster} broke off")
            result.check()


def _take_all(result: Recording, events: Iterable[Object]) -> None:
    for event in events:
        result.take(event)

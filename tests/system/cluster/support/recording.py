"""An independent watch that records the Machines of a test cluster."""

import threading
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field

from tests.system.cluster.support.api import Object
from tests.system.cluster.support.management import LabFailed, Management, wait_for_lab


@dataclass
class Recording:
    """A record of every change to one cluster's Machines, from the test's own watch."""

    machines: dict[str, Object] = field(default_factory=dict)
    first: dict[str, Object] = field(default_factory=dict)
    seen: dict[str, Object] = field(default_factory=dict)
    """The last observed state of each Machine by UID, including deleted ones. `first` holds the first state."""
    pairs: dict[str, list[tuple[int, int]]] = field(default_factory=lambda: {"control-plane": [], "workers": []})
    """For each scope (control plane, workers), the successive counts of (deleting, not Ready) Machines, without
    consecutive duplicates.
    """

    most: int = 0
    """The peak number of simultaneous control-plane Machines, excluding those being deleted."""
    first_ready: dict[str, Object] = field(default_factory=dict)
    """The first observed Ready state of each Machine, by UID."""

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
        """Return the separate maxima of deleting and of not-Ready machines in the scope."""
        return max(d for d, _ in self.pairs[scope]), max(n for _, n in self.pairs[scope])

    @property
    def new(self) -> list[Object]:
        """The Machines created after the test cluster's initial six, oldest first."""
        return list(self.seen.values())[6:]

    def check(self) -> None:
        """Raise LabFailed if the test environment misbehaved: over three control-plane Machines, or a fault injected
        too late.

        See `establish` for the cause of surplus Machines.
        """
        if self.most > 3:
            raise LabFailed(f"{self.most} control-plane machines were there at once, 3 were wanted")
        for machine in self.new:
            born, ready = noted(machine, "born"), self.first_ready.get(machine["metadata"]["uid"])
            if ready and '"node"' in born and not _was_healed(ready):
                raise LabFailed(f"{machine['metadata']['name']} was born with {born}, and was Ready all the same")


def noted(machine: Object, key: str) -> str:
    """Return the Machine's `lab.talos/KEY` annotation, or an empty string if it is absent."""
    return str(machine["metadata"].get("annotations", {}).get(f"lab.talos/{key}", ""))


def _was_healed(machine: Object) -> bool:
    """Return whether the fault injected at the Machine's creation was cleared by a reboot or by the scenario."""
    return bool(noted(machine, "born") and (noted(machine, "reboot-calls") or not noted(machine, "node")))


def is_ready(machine: Object) -> bool:
    rows = machine.get("status", {}).get("conditions", [])
    return any(row["type"] == "Ready" and row["status"] == "True" for row in rows)


@contextmanager
def recording(management: Management, cluster: str, namespace: str = "default") -> Iterator[Recording]:
    """Record a test cluster's Machines during the `with` block, which starts once all six Machines have been observed.

    Raises LabFailed if the watch breaks off or `Recording.check` fails.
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

"""Helpers that read the simulated cluster through its API, as kubectl would, and not from its internal records."""

from dataclasses import dataclass, field
from typing import Any

from guards.kube.access import MACHINE
from guards.simulator import Simulation

NAMESPACE = "default"
CLUSTER_LABEL = "cluster.x-k8s.io/cluster-name=homelab"


def machines(simulation: Simulation, pool: str) -> list[dict[str, Any]]:
    """Return the pool's Machines as API objects."""
    found: list[dict[str, Any]] = simulation.list(MACHINE, NAMESPACE, CLUSTER_LABEL, lambda item: item)
    return [item for item in found if item["metadata"]["name"].startswith(f"{pool}-")]


def ready(machine: dict[str, Any]) -> str:
    """Return the status of the v1beta2 Ready condition, or Unknown if it is missing."""
    status = machine.get("status", {})
    new = status.get("v1beta2", status)
    found = [c["status"] for c in new.get("conditions", []) if c["type"] == "Ready"]
    return found[0] if found else "Unknown"


def pair(simulation: Simulation, pool: str) -> tuple[int, int]:
    """Return how many of the pool's Machines are being deleted, and how many are not Ready."""
    items = machines(simulation, pool)
    return sum("deletionTimestamp" in m["metadata"] for m in items), sum(ready(m) != "True" for m in items)


@dataclass
class Recording:
    """A record of how one pool's numbers of deleting, not Ready and total machines change during a simulation."""

    simulation: Simulation
    pool: str
    counts: list[tuple[int, int, int]] = field(default_factory=list)
    down: int = 0
    """The largest number of the pool's replicas that were down at the same time during the recording."""

    def __post_init__(self) -> None:
        self.poll()
        self.simulation.event_callbacks.append(self.poll)

    def poll(self) -> None:
        counts = (*pair(self.simulation, self.pool), len(machines(self.simulation, self.pool)))
        if not self.counts or self.counts[-1] != counts:
            self.counts.append(counts)
        scope = self.simulation.pool(self.pool).scope
        self.down = max(self.down, self.simulation.count_down_replicas(scope))

    @property
    def pairs(self) -> list[tuple[int, int]]:
        return [(deleting, not_ready) for deleting, not_ready, _ in self.counts]


def run_until_rolled(simulation: Simulation, pool: str, limit: float = 20_000) -> None:
    """Advance the simulation until every machine of the pool is up to date and Ready."""
    wanted = simulation.pool(pool)

    def rolled() -> bool:
        found = simulation.machines(wanted)
        return len(found) == wanted.replicas and all(
            m.up_to_date and m.is_reported_ready() and not m.deleted for m in found
        )

    simulation.advance(limit, rolled)
    assert rolled(), f"{pool} is not rolled after {limit} s: {[(m.name, m.conditions) for m in simulation.machines()]}"

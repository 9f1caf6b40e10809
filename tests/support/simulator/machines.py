"""Helpers that query, reboot and delete simulated machines using only API objects, as the workflow's steps do."""

from datetime import timedelta

from guards.core.evidence import EtcdView, FailedQuery, TalosAnswer, TalosTarget
from guards.kube.access import MACHINE
from guards.parameters import RebootMode
from guards.simulator import SimulatedTalos, Simulation
from tests.support.simulator.reading import NAMESPACE


def target(simulation: Simulation, name: str) -> TalosTarget:
    """Return the Talos query target for a machine, built from its Machine object."""
    item = simulation.get(MACHINE, NAMESPACE, name)
    metadata, status = item["metadata"], item.get("status", {})
    return TalosTarget(
        uid=metadata["uid"],
        name=name,
        node_name=status.get("nodeRef", {}).get("name", ""),
        addresses=tuple(a["address"] for a in status.get("addresses", []) if a["type"] == "InternalIP"),
        is_control_plane="cluster.x-k8s.io/control-plane" in metadata["labels"],
    )


def answer(talos: SimulatedTalos, asked: TalosTarget) -> TalosAnswer | FailedQuery:
    return talos.ask([asked]).machines[asked.uid]


def view(talos: SimulatedTalos, asked: TalosTarget) -> EtcdView | FailedQuery:
    return talos.ask([asked]).etcd[asked.uid]


def itself(simulation: Simulation, name: str) -> TalosAnswer:
    """Return the Talos answer that the machine would give if it were reachable."""
    machine = next(each for each in simulation.machines() if each.name == name)
    booted_at = int(machine.booted_at.timestamp()) if machine.booted_at else 0
    return TalosAnswer(
        target(simulation, name).addresses[0],
        machine.talos_api_faults.hostname_override or name,
        "v0",
        booted_at,
        timedelta(0),
        "running",
    )


def reboot(simulation: Simulation, talos: SimulatedTalos, name: str) -> None:
    talos.connect(itself(simulation, name)).reboot(RebootMode.POWERCYCLE)


def delete(simulation: Simulation, name: str, **seen: str) -> None:
    """Delete the Machine with its current UID and resourceVersion as preconditions, unless `seen` overrides them."""
    metadata = simulation.get(MACHINE, NAMESPACE, name)["metadata"] | seen
    simulation.delete(MACHINE, NAMESPACE, name, metadata["uid"], metadata["resourceVersion"])

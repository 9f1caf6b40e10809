"""Fallbacks for a tree without `repairAfter`, `skipForRepair` and simulated pressure. Delete once it has all three."""

from dataclasses import fields

from guards.check_specs import Check
from guards.parameters import Parameters
from guards.simulator import conditions, faults, lifecycle


def repair_parameters(seconds: float) -> dict[str, str]:
    return {"repairAfter": f"{seconds:.0f}s"} if "repair_after" in Parameters.model_fields else {}


def check_options(skip_for_repair: bool) -> dict[str, bool]:
    supported = any(field.name == "skip_for_repair" for field in fields(Check))
    return {"skip_for_repair": skip_for_repair} if supported else {}


def _pressure(world, machine_name: str, on: bool) -> None:
    """The Node stays Ready, and Cluster API reports NodeHealthy=False."""
    marker, node_healthy = "* Node.DiskPressure: kubelet has disk pressure", conditions._node_healthy

    def with_pressure(node):
        return ("False", "NodeNotHealthy", marker) if node.message == marker else node_healthy(node)

    if node_healthy.__name__ != with_pressure.__name__:
        conditions._node_healthy = with_pressure
    machine = world.machine(machine_name)
    machine.node.message = marker if on else ""
    lifecycle.observe(world, machine)


pressure = getattr(faults, "pressure", _pressure)

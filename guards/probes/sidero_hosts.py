"""Parse a Sidero Server into the facts that decide whether a new machine can use it."""

from dataclasses import dataclass

from guards.core.preconditions.hosts import HostProblem
from guards.kube.fields import get_bool, get_field, get_list, get_str, is_deleting
from guards.kube.ports import Object
from guards.probes.sidero_servers import has_power_management


@dataclass(frozen=True, slots=True)
class Server:
    """The state of a Sidero Server that the host checks need. It omits the spec, which can hold the BMC password."""

    clean: bool
    """Whether the Server is wiped and not in use."""
    cordoned: bool
    exclusion: HostProblem | None
    """The reason why no machine can use this Server, or None."""
    power_problem: HostProblem | None
    """The reason why Sidero may be unable to power-cycle this Server for its wipe, or None."""
    needs_reboot: bool
    """Whether the Server has no power management, so that a run or an operator must reboot it."""
    addresses: tuple[str, ...]


def parse_server(server: Object) -> Server:
    in_use = get_bool(server, "status", "inUse")
    clean = get_bool(server, "status", "isClean")

    exclusion = None
    if is_deleting(server):
        exclusion = HostProblem("is being deleted", "register it again")
    elif not get_bool(server, "spec", "accepted"):
        exclusion = HostProblem("is not accepted", "set spec.accepted")

    power_problem = None
    needs_reboot = not has_power_management(server)
    if needs_reboot:
        cause = "has no power management, so Sidero would never reboot or wipe it"
        power_problem = HostProblem(cause, _power_fix(server))
    elif _is_unresponsive(server, is_being_wiped=not (in_use or clean)):
        cause = "is not ready, so Sidero may be unable to power-cycle it"
        power_problem = HostProblem(cause, "check its BMC and credentials")

    addresses = tuple(get_str(entry, "address") for entry in get_list(server, "status", "addresses"))
    return Server(
        clean=clean and not in_use,
        cordoned=get_bool(server, "spec", "cordoned"),
        exclusion=exclusion,
        power_problem=power_problem,
        needs_reboot=needs_reboot,
        addresses=addresses,
    )


def _is_unresponsive(server: Object, *, is_being_wiped: bool) -> bool:
    """Return whether the Server's status suggests that Sidero cannot reach its power management."""
    if get_str(server, "status", "power") == "unknown":
        return True
    if is_being_wiped:  # the wipe explains why it is not ready
        return False
    return not get_bool(server, "status", "ready")


def _power_fix(server: Object) -> str:
    """Return the advice for a Server that has no usable power management."""
    if get_field(server, "spec", "managementApi"):
        return "remove spec.bmc, which disables spec.managementApi even without credentials"
    return (
        "set `hosts: {rebootFreed: true}` so that runs reboot it, waive this to reboot it by hand when a run asks "
        "(docs/hosts.md), set spec.bmc with credentials or spec.managementApi"
    )

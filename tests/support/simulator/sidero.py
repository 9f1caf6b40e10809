"""A simulation on hosts without a BMC: Sidero Metal's objects, and the Talos API of a host that has no Machine."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from guards.core.evidence import FailedQuery, NoAnswerReason
from guards.kube.access import ENDPOINT_SLICE, INFRA_GROUP, SIDERO_GROUP, Kind, pluralize_kind
from guards.kube.ports import Object
from guards.parameters import RebootMode
from guards.shared.values import TalosInstallation
from guards.simulator.simulation import Simulation
from guards.simulator.talos import SimulatedTalos
from guards.simulator.wire.machines import TALOS_VERSION
from guards.talos.ports import NotConnected, OutcomeUnknown
from tests.support.simulator.hosts import Host, Running, SideroHosts

_GROUPS = {"Server": SIDERO_GROUP, "ServerClass": SIDERO_GROUP, "ServerBinding": INFRA_GROUP}
_ANY_SERVER = {"serverClassRef": {"kind": "ServerClass", "name": "any"}}


class SideroSimulation(Simulation):
    """A simulation that also serves what `preconditions.hosts` and `hosts.rebootFreed` let a run list."""

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        self.servers = self.sidero = SideroHosts(self)
        self.sidero_node: str | None = "management"
        """The Node of Sidero's controller. None if it has no Service in the management cluster."""
        self.server_references: dict[str, str] = {}
        """The Server that each MetalMachine of another namespace names in `serverRef`, by the MetalMachine's name."""

    def discovered(self, group: str, name: str) -> Kind:
        if _GROUPS.get(name) != group:
            return super().discovered(group, name)
        self._require_reachable()
        return Kind(name, group, pluralize_kind(name), ("v1alpha2" if group == SIDERO_GROUP else "v1alpha3",))

    def list[T](self, kind: Kind, namespace: str, labels: str, read: Callable[[Object], T]) -> list[T]:
        is_template = kind.name == "MetalMachineTemplate"
        if namespace and not is_template:
            return super().list(kind, namespace, labels, read)
        self._count_request()
        sources = {
            "Server": lambda: map(_server, self.sidero.hosts),
            "ServerClass": self._classes,
            "ServerBinding": self._bindings,
            "MetalMachine": self._metal_machines,
            "MetalMachineTemplate": self._templates,
            ENDPOINT_SLICE.name: self._endpoint_slices,
        }
        return [read(item) for item in sources[kind.name]()]

    def _classes(self) -> Sequence[Object]:
        # Sidero lists a Server as available even before its wipe.
        in_use = [host.uuid for host in self.sidero.hosts if host.in_use]
        available = [host.uuid for host in self.sidero.hosts if not host.in_use]
        return [{"metadata": {"name": "any"}, "status": {"serversInUse": in_use, "serversAvailable": available}}]

    def _bindings(self) -> Sequence[Object]:
        bindings = []
        for host in self.sidero.hosts:
            if host.machine is not None:
                reference = {"namespace": self.namespace, "name": host.machine.infrastructure.name}
                bindings.append({"metadata": {"name": host.uuid}, "spec": {"metalMachineRef": reference}})
        return bindings

    def _metal_machines(self) -> Sequence[Object]:
        bound = {host.machine.infrastructure.name: host.uuid for host in self.sidero.hosts if host.machine}
        items = []
        for record in self.records_of_kind("MetalMachine"):
            item = self._render(record)
            if record.name in bound:
                item["spec"]["serverRef"] = {"kind": "Server", "name": bound[record.name]}
            items.append(item)
        for name, server in self.server_references.items():
            items.append({"metadata": {"name": name, "namespace": "other"}, "spec": {"serverRef": {"name": server}}})
        return items

    def _templates(self) -> Sequence[Object]:
        spec = {"template": {"spec": _ANY_SERVER}}
        return [self._render(record) | {"spec": spec} for record in self.records_of_kind("MetalMachineTemplate")]

    def _endpoint_slices(self) -> Sequence[Object]:
        if self.sidero_node is None:
            return []
        return [{"endpoints": [{"nodeName": self.sidero_node, "conditions": {"ready": self.sidero.is_up}}]}]


def _server(host: Host) -> Object:
    spec: Object = {"accepted": host.accepted}
    if host.bmc:
        spec["bmc"] = {"endpoint": "bmc.invalid", "user": "simulated", "pass": "simulated"}
    status = {
        "ready": host.in_use or host.clean,
        "power": "on",
        "inUse": host.in_use,
        "isClean": host.clean,
        "addresses": [{"type": "InternalIP", "address": host.address}],
        "conditions": [{"type": "PowerCycle", "status": "False" if host.wiping else "True"}],
    }
    return {"metadata": {"name": host.uuid}, "spec": spec, "status": status}


class SimulatedHostClient(SimulatedTalos):
    """A simulated Talos API client that implements the TalosHosts interface."""

    def __init__(self, world: SideroSimulation) -> None:
        super().__init__(world)
        self._sidero = world.sidero

    def identify(self, addresses: Mapping[str, Sequence[str]]) -> dict[str, list[TalosInstallation | FailedQuery]]:
        answers = {}
        for host, candidates in addresses.items():
            answers[host] = [self._installation(address) for address in dict.fromkeys(candidates)]
        return answers

    def connect_to(self, expected: TalosInstallation) -> HostChannel:
        host = self._host_at(expected.address)
        if host is None or self._installation(expected.address) != expected:
            raise NotConnected(f"{expected.address}: another host, installation or boot answers here now")
        return HostChannel(self._sidero, host)

    def _host_at(self, address: str) -> Host | None:
        holder = self._world.machine(self._world.virtual_ip_holders.get(address, ""))
        address = holder.address if holder else address
        return next((host for host in self._sidero.hosts if host.address == address), None)

    def _installation(self, address: str) -> TalosInstallation | FailedQuery:
        host = self._host_at(address)
        if host is None or host.running is not Running.DISK:
            return FailedQuery(NoAnswerReason.UNREACHABLE, f"{address}: connection refused")
        if host.machine is not None and host.machine.deleted is None and host.installation == host.machine.uid:
            state = self._responder_at(address)
            if isinstance(state, FailedQuery):
                return state
        return TalosInstallation(address, host.uuid, host.installation, TALOS_VERSION, int(host.booted_at.timestamp()))


class HostChannel:
    """An open connection to a host. It ends with the boot in which it was opened."""

    def __init__(self, sidero: SideroHosts, host: Host) -> None:
        self._sidero, self._host, self._booted_at = sidero, host, host.booted_at

    def reboot(self, mode: RebootMode) -> None:
        if self._host.running is not Running.DISK or self._host.booted_at != self._booted_at:
            raise OutcomeUnknown(f"{self._host.address}: Reboot: connection reset")
        self._sidero.request_reboot(self._host, mode)

    def close(self) -> None:
        pass

"""Simulated hosts without a BMC under Sidero Metal. They outlive their Machines, and keep their name and address."""

from dataclasses import dataclass, field
from datetime import datetime
from enum import Enum, auto

from guards.parameters import RebootMode
from guards.simulator.records import MachineRecord
from guards.simulator.state import ClusterState, Servers

FIRMWARE, KEXEC, WIPE, RECONCILE = 45.0, 15.0, 30.0, 1.0
"""The seconds of a boot through the firmware, of one that bypasses it, of a wipe, and until Sidero notices a change."""


class Running(Enum):
    """What a host runs."""

    NOTHING = auto()
    DISK = auto()
    """The installation on its disk."""
    AGENT = auto()


@dataclass(frozen=True, slots=True)
class RebootRequest:
    """A reboot request that has reached a host, with the host's true state at that moment."""

    at: float
    mode: RebootMode
    bound: bool
    installation: str


@dataclass(slots=True, kw_only=True, eq=False)
class Host:
    """A host and its Server. The last group of fields are faults, and the defaults mean none."""

    uuid: str
    address: str
    hostname: str
    installation: str
    """The ID of the installation on its disk. Empty after a wipe."""
    booted_at: datetime
    machine: MachineRecord | None
    """The Machine to which its ServerBinding refers."""
    running: Running = Running.DISK
    in_use: bool = True
    clean: bool = False
    wiping: bool = False
    accepted: bool = True
    bmc: bool = False
    wipes: int = 0
    requests: list[RebootRequest] = field(default_factory=list)

    disk_first: bool = False
    """Its firmware tries the disk before the network."""
    stays_off: bool = False
    """It does not come back from a reboot."""
    drops_requests: int = 0
    """How many reboot requests it answers without acting on them."""
    wipe_fails: bool = False


class SideroHosts(Servers):
    """All hosts, in one ServerClass. A new machine waits until one of them is clean."""

    def __init__(self, world: ClusterState) -> None:
        super().__init__(world.power_on)
        self._world = world
        self.hosts: list[Host] = []
        self.is_up = True
        """Whether Sidero's controller runs. Without it, no Server changes, and a network boot starts the disk."""
        self._claims: list[MachineRecord] = []
        for machine in world.machines():
            machine.host = machine.infrastructure.uid
            self.hosts.append(
                Host(
                    uuid=machine.host,
                    address=machine.address,
                    hostname=machine.hostname,
                    installation=machine.uid,
                    booted_at=machine.booted_at or world.now(),
                    machine=machine,
                )
            )

    def named_host(self, hostname: str) -> Host:
        """Return the host with this name, which is that of its first Machine."""
        return next(host for host in self.hosts if host.hostname == hostname)

    def claim(self, machine: MachineRecord) -> None:
        self._claims.append(machine)
        self.reconcile()

    def release(self, machine: MachineRecord) -> None:
        """Delete the ServerBinding. The host goes on running its installation."""
        for host in self.hosts:
            if host.machine is machine:
                host.machine, machine.server_address = None, ""
                self._world.engine.after(RECONCILE, self.reconcile)

    def add(self, pool: str) -> None:
        number = len(self.hosts) + 1
        spare = Host(
            uuid=self._world.make_uid("Server", str(number)), address=f"10.91.0.{number}", hostname=f"spare-{number}",
            installation="", booted_at=self._world.now(), machine=None, running=Running.AGENT, in_use=False, clean=True,
        )  # fmt: skip
        self.hosts.append(spare)
        self.reconcile()

    def reconcile(self) -> None:
        """Do what Sidero's controllers do: update each Server, and give the clean ones to the waiting machines."""
        if not self.is_up:
            return
        for host in self.hosts:
            if host.in_use and host.machine is None:
                host.in_use = False
                if host.bmc:
                    self.power_cycle(host)
            self._claims = [machine for machine in self._claims if machine.deleted is None]
            if host.clean and host.accepted and self._claims:
                self.bind(host, self._claims[0])

    def bind(self, host: Host, machine: MachineRecord) -> None:
        """Create a ServerBinding. A host that is not clean keeps its installation, as with `serverRef`."""
        self._claims.remove(machine)
        host.machine, host.in_use = machine, True
        machine.server_address = machine.address = host.address
        machine.host, machine.hostname = host.uuid, host.hostname
        if host.clean:
            host.clean, host.installation = False, machine.uid
            host.running, host.booted_at = Running.DISK, self._world.now()
            self._world.power_on(machine)

    def request_reboot(self, host: Host, mode: RebootMode) -> None:
        """Receive a reboot request through the Talos API."""
        now = self._world.engine.elapsed_seconds
        host.requests.append(RebootRequest(now, mode, host.machine is not None, host.installation))
        if host.drops_requests:
            host.drops_requests -= 1
        elif mode is RebootMode.DEFAULT:
            host.running = Running.NOTHING
            self._world.engine.after(KEXEC, lambda: self._start_disk(host))
        else:
            self.power_cycle(host)

    def power_cycle(self, host: Host) -> None:
        """Restart the host through its firmware, as its reset button does."""
        host.running = Running.NOTHING
        if not host.stays_off:
            self._world.engine.after(FIRMWARE, lambda: self._boot(host))

    def _boot(self, host: Host) -> None:
        if host.disk_first or host.machine is not None or not (self.is_up and host.accepted):
            self._start_disk(host)
            return
        host.running, host.wiping = Running.AGENT, True
        if not host.wipe_fails:
            self._world.engine.after(WIPE, lambda: self._wiped(host))

    def _start_disk(self, host: Host) -> None:
        host.running, host.booted_at = Running.DISK, self._world.now()

    def _wiped(self, host: Host) -> None:
        host.installation, host.wiping, host.clean = "", False, True
        host.wipes += 1
        self._world.engine.after(RECONCILE, self.reconcile)

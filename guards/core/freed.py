"""What a run knows of the Sidero Servers that its rollout frees.

A host is "freed" when its Machine is deleted. Sidero must wipe the host before the successor can use it, and does so at
its next network boot. Without a BMC, Sidero cannot trigger that boot, so a person or the run must reboot the host.
`guards.core.hosts` has the decisions. Timestamps use the API server's clock.
"""

from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum

from guards.parameters import Scope
from guards.shared.remedies import Remedy

_MAX_ADDRESSES_IN_MESSAGE = 3


class HostStage(StrEnum):
    """How far a host has come on its way from one Machine to the next. The values are stored in the Lease."""

    IN_USE = "in use"
    """Its Machine still exists."""
    LEFT = "left"
    """Its Machine is gone, and no run has seen Sidero release the Server."""
    RELEASED = "released"
    """Sidero has released the Server, and wipes it at its next network boot."""
    REBOOTED = "rebooted"
    """A run has recorded a reboot request. It may or may not have been sent."""
    RETURNED = "returned"
    """The host has rebooted into its old installation."""
    WIPING = "wiping"
    """Sidero's agent is erasing the host's disks."""


@dataclass(frozen=True, slots=True)
class DataRisk:
    """A reason why a freed host may have the last copy of some data. Field names are stored: never rename one."""

    name: str
    """The NAME in the waiver `last-copy/NAME`, which accepts this risk. Empty if the risk cannot be waived."""
    text: str
    remedies: tuple[Remedy, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class FreedHost:
    """The host of a Machine that is about to leave, or has left. Field names are stored: never rename one."""

    server: str
    """The name of the Server, which is the host's UUID."""
    machine: str
    node: str
    scope: Scope
    addresses: tuple[str, ...]
    stage: HostStage
    since: datetime
    """When the host reached this stage."""
    installation: str = ""
    """The ID of the Talos installation that ran on the host before the permit.

    Empty if the host did not answer. A run never reboots a host that it could not identify.
    """
    down_before: tuple[str, ...] = ()
    """The other Machines that were down when the checks allowed this one to go."""
    serving: tuple[str, ...] | None = ()
    """The Machines whose Node was Ready at the permit, and which may therefore have the other copies of the data.

    A healthy Machine that later leaves with a permit is dropped. None if there were too many names to store.
    """
    storage_risks: tuple[DataRisk, ...] | None = None
    """The risks that the configured storage systems reported last. None until they have been read."""
    permitted: bool | None = None
    """Whether its Machine has left with a permit. None until it has begun to leave."""
    marked: bool = False
    """Whether its Machine was marked for maintenance when a run last saw it."""
    reboots: int = 0
    """The number of reboot requests recorded for this host."""
    rebooted_at: datetime | None = None
    """When the latest reboot request was recorded."""
    boot_time: int = 0
    """The host's boot time at the reboot requests. A different boot time shows that it has rebooted."""
    obstacle: str = ""
    """Why the run's latest attempt to reboot the host sent no request. Empty if nothing prevented it."""

    def __str__(self) -> str:
        addresses = self.addresses[:_MAX_ADDRESSES_IN_MESSAGE]
        aliases = [alias for alias in (self.node, *addresses) if alias]
        if not aliases:
            return f"Server {self.server}"
        return f"Server {self.server} ({', '.join(aliases)})"


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerState:
    """A Server as Sidero reports it now."""

    accepted: bool
    has_power_management: bool
    bound: bool
    """Whether it has a ServerBinding."""
    in_use: bool
    clean: bool
    wiping: bool
    named_by: tuple[str, ...]
    """The MetalMachines of all namespaces that name it in `serverRef`. Sidero binds it to them without a wipe."""

"""What a run knows of the Sidero Servers that its rollout frees.

A host is "freed" when its Machine is deleted. Sidero must wipe the host before the successor can use it, and does so at
its next network boot. Without a BMC, Sidero cannot trigger that boot, so a person or the run must reboot the host.
`guards.core.hosts` has the decisions. Timestamps use the API server's clock.
"""

from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum
from typing import Annotated

from guards.parameters import Scope
from guards.shared.messages.remedies import Remedy
from guards.shared.stored import stored_as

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
    """A reason why a freed host may have the last copy of some data. It is stored in the Lease."""

    waiver_name: Annotated[str, stored_as("name")]
    """The NAME in the waiver `last-copy/NAME`, which accepts this risk. Empty if the risk cannot be waived."""
    message: Annotated[str, stored_as("text")]
    remedies: tuple[Remedy, ...] = ()
    is_failed_read: bool = False
    """Whether the state of the data could not be read, as opposed to a known risk."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FreedHost:
    """The host of a Machine that is about to leave, or has left. It is stored in the Lease."""

    server_name: Annotated[str, stored_as("server")]
    """The name of the Server, which is the host's UUID."""
    machine_name: Annotated[str, stored_as("machine")]
    node_name: Annotated[str, stored_as("node")]
    scope: Scope
    addresses: tuple[str, ...]
    stage: HostStage
    stage_since: Annotated[datetime, stored_as("since")]
    """When the host reached this stage."""
    installation_id: Annotated[str, stored_as("installation")] = ""
    """The ID of the Talos installation that ran on the host before the permit.

    Empty if the host did not answer. A run never reboots a host that it could not identify.
    """
    already_down_peer_names: Annotated[tuple[str, ...], stored_as("down_before")] = ()
    """The other Machines that were down when the checks allowed this one to go."""
    ready_peer_names: Annotated[tuple[str, ...] | None, stored_as("serving")] = ()
    """The Machines whose Node was Ready at the permit, and which may therefore have the other copies of the data.

    A healthy Machine that later leaves with a permit is dropped. None if there were too many names to store.
    """
    storage_risks: tuple[DataRisk, ...] | None = None
    """The risks that the configured storage systems reported last. None until they have been read."""
    left_with_permit: Annotated[bool | None, stored_as("permitted")] = None
    """Whether its Machine has left with a permit. None until it has begun to leave."""
    is_under_maintenance: Annotated[bool, stored_as("marked")] = False
    """Whether its Machine was marked for maintenance when a run last saw it."""
    reboot_count: Annotated[int, stored_as("reboots")] = 0
    """The number of reboot requests recorded for this host."""
    reboot_requested_at: Annotated[datetime | None, stored_as("rebooted_at")] = None
    """When the latest reboot request was recorded."""
    boot_time: int = 0
    """The host's boot time at the reboot requests. A different boot time shows that it has rebooted."""
    reboot_blocked_reason: Annotated[str, stored_as("obstacle")] = ""
    """Why the run's latest attempt to reboot the host sent no request. Empty if nothing prevented it."""

    def __str__(self) -> str:
        addresses = self.addresses[:_MAX_ADDRESSES_IN_MESSAGE]
        aliases = [alias for alias in (self.node_name, *addresses) if alias]
        if not aliases:
            return f"Server {self.server_name}"
        return f"Server {self.server_name} ({', '.join(aliases)})"


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerState:
    """A Server as Sidero reports it now."""

    accepted: bool
    has_power_management: bool
    has_server_binding: bool
    in_use: bool
    is_clean: bool
    is_wiping: bool
    referring_metal_machines: tuple[str, ...]
    """The MetalMachines of all namespaces that name it in `serverRef`. Sidero binds it to them without a wipe."""

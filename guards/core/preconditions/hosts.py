"""A provider-independent model of bare-metal hosts and of the machines waiting for one."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum, auto


class HostState(Enum):
    """Whether a new machine could use a host."""

    FREE = auto()
    """The host is available for a new machine."""
    RELEASING = auto()
    """The host becomes available once it has been deprovisioned or wiped."""
    TAKEN = auto()
    """The host is in use by a machine, or is out of service."""


@dataclass(frozen=True, slots=True)
class HostProblem:
    """A reason why a new machine cannot use a host, and how to fix it."""

    cause: str
    """The problem as a phrase that follows the host's name in a message, such as "is cordoned"."""
    fix: str
    blocks_deletion: bool = False
    """Whether the problem keeps the host's Machine from finishing deletion, so that a spare host would not help."""
    skips_wipe: bool = False
    """Whether the successor would get this very host with the old installation on it, so that no spare would help."""
    is_inconclusive: bool = False
    """Whether the problem is only a missing answer, which may come at the next attempt."""


@dataclass(frozen=True, slots=True)
class Host:
    """A physical server, such as a Metal3 BareMetalHost or a Sidero Server."""

    kind: str
    name: str
    state: HostState
    machine_name: str = ""
    """The name of the Machine that uses this host. Empty unless that Machine is in the Cluster's namespace."""
    power_problem: HostProblem | None = None
    """The reason why the host cannot be power-cycled. None if no problem is known."""
    needs_reboot_to_wipe: bool = False
    """Whether the provider has no power management for the host, and wipes it at its next reboot."""
    addresses: tuple[str, ...] = ()

    def __str__(self) -> str:
        return f"{self.kind} {self.name}"


@dataclass(frozen=True, slots=True)
class HostClaim:
    """A machine, in any cluster, that is waiting for a bare-metal host."""

    description: str
    """The waiting machine's description for messages. Empty if it is never reported as a competitor."""
    candidate_host_names: frozenset[str]
    """The names of the hosts that this machine could use once they are free, excluding those reserved for others."""
    machine_name: str = ""
    """The name of the Machine that is waiting for a host. Empty if it is not in the Cluster's namespace."""

    @property
    def is_competitor(self) -> bool:
        """Whether the machine is reported if it could take a host that the checked pool frees."""
        return bool(self.description)


@dataclass(frozen=True, slots=True)
class TemplateMatch:
    """The result of matching a pool's infrastructure template against the bare-metal hosts."""

    problems_by_host: Mapping[str, HostProblem] = field(default_factory=dict)
    """Maps the name of each host that does not fit the pool's new machines to the reason.

    Such a host is unusable even if it is free.
    """
    match_error: str = ""
    """The reason why the template could not be matched against the hosts. Empty if it could."""


@dataclass(frozen=True, slots=True)
class Inventory:
    """Every host of one provider that the Cluster could use."""

    hosts: tuple[Host, ...]
    pending_claims: tuple[HostClaim, ...]
    template_matches: Mapping[str, TemplateMatch]
    """The hosts that each pool's infrastructure template cannot use, keyed by the pool's `Kind name`.

    Only this provider's pools that have machines to replace are included.
    """

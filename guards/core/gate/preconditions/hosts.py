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

    cause: str  # follows the host's name in a message, such as "is cordoned"
    fix: str
    blocks_deletion: bool = False  # its Machine could not finish deletion, so a spare host would not help
    skips_wipe: bool = False  # the successor would get this very host with its old installation, despite a spare
    is_inconclusive: bool = False  # only a missing answer, which may come at the next attempt


@dataclass(frozen=True, slots=True)
class Host:
    """A physical server, such as a Metal3 BareMetalHost or a Sidero Server."""

    kind: str
    name: str
    state: HostState
    machine_name: str = ""  # empty unless its Machine is in the Cluster's namespace
    power_problem: HostProblem | None = None  # why it cannot be power-cycled
    is_retired: bool = False  # an operator has declared it lost, so its provider need not release it
    needs_reboot_to_wipe: bool = False  # the provider has no power management for it
    addresses: tuple[str, ...] = ()

    def __str__(self) -> str:
        return f"{self.kind} {self.name}"


@dataclass(frozen=True, slots=True)
class HostClaim:
    """A machine, in any cluster, that is waiting for a bare-metal host."""

    description: str  # empty if it is never reported as a competitor
    candidate_host_names: frozenset[str]  # usable once they are free, and not reserved for others
    machine_name: str = ""  # empty unless the Machine is in the Cluster's namespace

    @property
    def is_competitor(self) -> bool:
        """Whether the machine is reported if it could take a host that the checked pool frees."""
        return bool(self.description)


@dataclass(frozen=True, slots=True)
class TemplateMatch:
    """The hosts that do not fit a pool's infrastructure template, or why it could not be matched against them."""

    problems_by_host: Mapping[str, HostProblem] = field(default_factory=dict)  # unusable even if they are free
    match_error: str = ""


@dataclass(frozen=True, slots=True)
class Inventory:
    """Every host of one provider that the Cluster could use."""

    hosts: tuple[Host, ...]
    pending_claims: tuple[HostClaim, ...]
    template_matches: Mapping[str, TemplateMatch]  # by `Kind name`, for the provider's pools with machines to replace

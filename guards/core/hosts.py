"""Bare-metal hosts and the machines that want them, in the same terms for every infrastructure provider."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum, auto


class HostState(Enum):
    FREE = auto()
    """A new machine can take it now."""
    RELEASING = auto()
    """It becomes free once it has been deprovisioned or wiped."""
    TAKEN = auto()
    """A machine runs on it, or it is out of service."""


@dataclass(frozen=True, slots=True)
class Problem:
    cause: str
    """A predicate for the host, such as "is cordoned"."""
    fix: str
    blocks_deletion: bool = False
    """Its Machine would stay in deletion and get no successor, so a free host does not help."""


@dataclass(frozen=True, slots=True)
class Host:
    kind: str
    name: str
    state: HostState
    machine: str = ""
    """The Machine in the Cluster's namespace that holds it."""
    power: Problem | None = None
    """Why it cannot be power-cycled."""

    def __str__(self) -> str:
        return f"{self.kind} {self.name}"


@dataclass(frozen=True, slots=True)
class Claim:
    """A machine of any cluster that has no host yet."""

    name: str
    hosts: frozenset[str]
    """The hosts that it could take once they are free. Those reserved for others are not among them."""
    machine: str = ""
    """The name of its Machine, if that is in the Cluster's namespace."""


@dataclass(frozen=True, slots=True)
class Template:
    """Which hosts the new machines of a pool accept."""

    misfits: Mapping[str, Problem] = field(default_factory=dict)
    """Host name -> why they would not take it even if it were free."""
    unknown: str = ""
    """Why that cannot be evaluated."""


@dataclass(frozen=True, slots=True)
class Inventory:
    """Every host of one provider that the Cluster could use."""

    hosts: tuple[Host, ...]
    waiting: tuple[Claim, ...]
    templates: Mapping[str, Template]
    """By pool, as `Kind name`: the pools of this provider that have machines to replace."""

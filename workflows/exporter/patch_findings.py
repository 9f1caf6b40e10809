"""The input and the result that all checks of Talos patches share."""

from dataclasses import dataclass, field

from guards.judge.findings import RuleFinding
from workflows.site import Cluster, Pool
from workflows.site.patch_source import PatchSource
from workflows.yamls.located import SourceLocation

_MAX_NAMED_POOLS = 3


@dataclass(slots=True)
class PatchFindings:
    """Errors and warnings about Talos patches.

    Each message maps to the names of the affected pools, because pools can share a patch.
    """

    errors: dict[str, list[str]] = field(default_factory=dict)
    warnings: dict[str, list[str]] = field(default_factory=dict)
    not_checked: list[RuleFinding] = field(default_factory=list)

    def add(self, pool: Pool, place: SourceLocation, text: str, *, error: bool = True) -> None:
        message = f"{place.path}:{place.line}: {text}" if place.path else text
        messages = self.errors if error else self.warnings
        messages.setdefault(message, []).append(pool.name)


@dataclass(frozen=True, slots=True)
class PoolPatches:
    """An exported pool, and its Talos patches with the file and line of each."""

    cluster: Cluster
    pool: Pool
    sources: list[PatchSource]


def format_messages(messages: dict[str, list[str]]) -> list[str]:
    """Return each message followed by the first names of its pools, as in `MESSAGE [a, b, c and 2 more]`."""
    lines = []
    for message, pools in messages.items():
        names = ", ".join(pools[:_MAX_NAMED_POOLS])
        if len(pools) > _MAX_NAMED_POOLS:
            names += f" and {len(pools) - _MAX_NAMED_POOLS} more"
        lines.append(f"{message} [{names}]")
    return lines

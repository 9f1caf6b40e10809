"""The rule that a replacement stays open until the storage has its capacity back. No I/O.

Health does not show a successor without disks: with enough other hosts, a system heals onto those.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from guards.shared.naming import MARK
from guards.shared.remedies import Remedy, Risk
from guards.shared.storage import Entry


@dataclass(frozen=True, slots=True)
class Capacity:
    """How many places for copies a system has after a replacement. The checks wait for the data to fill them."""

    what: str
    """The plural of what is counted, and where, such as `OSDs running on Node a`."""
    found: int
    wanted: int
    causes: tuple[Remedy, ...]
    """What to do about each likely cause of a shortage, the likeliest first."""
    lowering: Remedy | None = None
    """How to want fewer, if `wanted` is a setting of the system. Its check would not heed our annotation."""
    evidence: str = ""
    """What the system itself says about a shortage."""


def annotation_of(entry: Entry) -> str:
    """Return the annotation `MACHINE:COUNT` of a successor's Node, by which an operator accepts fewer disks."""
    return f"{MARK}{entry.name}-capacity"


def shortage(
    entry: Entry, values: Mapping[str, str], capacities: Iterable[Capacity], annotations: Mapping[str, str]
) -> tuple[str, tuple[Remedy, ...]] | None:
    """Return the cause and the remedies if capacity is missing. `annotations` are those of the successor's Node."""
    machine, key = values["machine"], annotation_of(entry)
    # A Node object can outlive its machine, so the annotation names the replacement that it is for.
    named, _, count = annotations.get(key, "").rpartition(":")
    accepted = int(count) if named == machine and count.isdecimal() else None
    for each in capacities:
        wanted = each.wanted if accepted is None or each.lowering else min(each.wanted, accepted)
        if each.found < wanted:
            accept = f"kubectl annotate --overwrite node {values['successor_node']} {key}={machine}:{each.found}"
            on_purpose = Remedy(f"if you removed a disk on purpose, accept {each.found}", accept, Risk.SAFEGUARDS)
            cause = f"the storage of {machine} has not come back: there are {each.found} of {wanted} {each.what}"
            return "; ".join(filter(None, (cause, each.evidence))), (*each.causes, each.lowering or on_purpose)
    return None

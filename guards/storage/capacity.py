"""The rule that a replacement stays open until the storage has its capacity back. No I/O.

Suppose that a successor's disks are never put to use. With enough other hosts, the storage system rebuilds its copies
there and reports good health. The rollout would continue, and lose another host's disks with every machine. So the step
after a machine also counts the disks, or their equivalent, and compares that with the expected number.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from guards.shared.messages.remedies import Remedy, Risk
from guards.shared.naming import KEY_PREFIX
from guards.shared.storage import StorageEntry


@dataclass(frozen=True, slots=True)
class Capacity:
    """How many disks, or their equivalent, a storage system has after a replacement, and how many it should have."""

    unit: str  # the plural of what is counted, and where, such as `OSDs running on Node a`
    usable_count: int  # the number that is usable now; the health checks, not this rule, wait for the data to fill them
    expected_count: int  # the expected number, which is usually what the old machine had
    shortage_remedies: tuple[Remedy, ...]  # what to do about each likely cause of a shortage, the likeliest first
    lower_expected_remedy: Remedy | None = None  # how to lower `expected_count`, if it is a setting of the system
    evidence: str = ""  # what the system itself says about a shortage


class CapacityShortage(NamedTuple):
    """Which capacity is missing, and what an operator can do about it."""

    cause: str
    remedies: tuple[Remedy, ...]


def _capacity_annotation(entry: StorageEntry) -> str:
    """Return the annotation `MACHINE:COUNT` of a successor's Node, by which an operator accepts fewer disks."""
    return f"{KEY_PREFIX}{entry.name}-capacity"


def find_capacity_shortage(
    entry: StorageEntry, values: Mapping[str, str], capacities: Iterable[Capacity], annotations: Mapping[str, str]
) -> CapacityShortage | None:
    """Return the first shortage among `capacities`, or None.

    `values` are the values that the run passes to a hook. `annotations` are those of the successor's Node.
    """
    machine = values["machine"]
    key = _capacity_annotation(entry)
    accepted = _accepted_count(annotations.get(key, ""), machine)

    for capacity in capacities:
        usable = capacity.usable_count
        expected = capacity.expected_count
        # The annotation cannot lower a setting of the system, such as the instances of a PostgreSQL Cluster, because
        # the system's health check would keep failing.
        if accepted is not None and not capacity.lower_expected_remedy:
            expected = min(expected, accepted)
        if usable >= expected:
            continue

        cause = f"the storage of {machine} has not come back: there are {usable} of {expected} {capacity.unit}"
        if capacity.evidence:
            cause += f"; {capacity.evidence}"

        command = f"kubectl annotate --overwrite node {values['successor_node']} {key}={machine}:{usable}"
        advice = f"if you removed a disk on purpose, accept {usable}"
        accept_fewer = Remedy(advice, command, Risk.SAFEGUARDS)
        last_resort = capacity.lower_expected_remedy or accept_fewer
        return CapacityShortage(cause, remedies=(*capacity.shortage_remedies, last_resort))
    return None


def _accepted_count(annotation: str, machine: str) -> int | None:
    """Return the COUNT of an annotation `MACHINE:COUNT`, or None if it is malformed or names another machine."""
    # A Node object can outlive its machine, so the annotation names the replacement that it is for.
    annotated_machine, _, count = annotation.rpartition(":")
    if annotated_machine == machine and count.isdecimal():
        return int(count)
    return None

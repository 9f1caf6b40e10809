"""Ask the second check about a permit."""

from dataclasses import replace

from guards.core.invariants.check import find_permit_violations


def violated_invariants(poll, new) -> set[str]:
    """Return the invariants that the permit `new` violates beside those that the poll's gate has."""
    gate = replace(poll.snapshot.gate, permits=(*poll.snapshot.gate.permits, new))
    return {each.invariant for each in find_permit_violations(poll.snapshot, poll.parameters, gate, new)}

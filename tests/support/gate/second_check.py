"""Ask the second check about a permit."""

from dataclasses import replace

import pytest

from guards.core.gate import waits
from guards.core.invariants.check import find_permit_violations
from guards.core.outcomes import PreconditionOutcome, ProbeResults, Status
from guards.shared.preconditions import PER_MACHINE_PROBES, Probe
from tests.support.gate.polls import pool_of, with_snapshot


def violated_invariants(poll, new, last_copies=()) -> set[str]:
    """Return the invariants that the permit `new` violates beside those that the poll's gate has."""
    gate = replace(poll.snapshot.gate, permits=(*poll.snapshot.gate.permits, new))
    is_automatic = poll.run_state.workflow.is_automatic
    found = find_permit_violations(
        poll.snapshot, poll.parameters, gate, new, is_automatic=is_automatic, last_copy_names=frozenset(last_copies)
    )
    return {each.invariant for each in found}


def with_objection(poll, name: str, probe: Probe = Probe.LOCAL_VOLUMES, status: Status = Status.FAILED):
    """Return the poll with current results, in which `probe` objects to the claim db/data of this machine or pool."""
    pool, _, number = name.partition("-")
    rule, reference = PER_MACHINE_PROBES[probe][0], pool_of(poll, pool).reference
    outcome = PreconditionOutcome(rule, status, reference, "db/data", "it has data", name if number else "")
    results = dict.fromkeys(PER_MACHINE_PROBES, ()) | {probe: (outcome,)}
    return with_snapshot(poll, probe_results=ProbeResults(poll.now, results))


def remove_wait_for_volumes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(waits, "_DATA_WAITS", tuple(each for each in waits._DATA_WAITS if each != waits.volume_waits))

"""Warn early about a storage setting that will hold a later machine.

A failed `storage-setup` precondition delays only the machines whose data it concerns. Their turn may come hours into
the rollout, so the run reports the failure in advance, and the operator can correct it in the meantime.
"""

from guards.core.gate.conditions.records import open_replacements
from guards.core.gate.conditions.volumes import find_wipe_blockers, machines_to_wipe
from guards.core.gate.machines.accounting import gate_of
from guards.core.gate.machines.removals import removal_candidates
from guards.core.gate.plan import Turn, plan
from guards.core.outcomes import Outcome, Status
from guards.core.poll import Poll
from guards.core.verdict import Finding
from guards.shared.preconditions import Probe

MAX_WARNINGS = 3


def upcoming_storage_failures(poll: Poll) -> list[Finding]:
    """Return the `storage-setup` failures of the machines that wait for their turn."""
    if not poll.snapshot.probed.outcomes.get(Probe.STORAGE):
        return []

    turns = [turn for turn in plan(poll) if turn.pool in poll.pools]
    # A failure that already delays a removal is reported as a wait, and needs no advance warning.
    reported_keys: set[str] = set()
    for turn in turns:
        reported_keys.update(wait.key for wait in turn.waits)

    findings = []
    for turn in turns:
        outcomes = find_wipe_blockers(poll, turn.pool, machines_to_wipe(poll, turn.pool))
        if turn is turns[0]:
            outcomes = _without_current_failures(poll, turn, outcomes)
        for outcome in outcomes:
            if outcome.rule != "storage-setup" or outcome.status is not Status.FAILED:
                continue
            key = f"{outcome.rule}/{outcome.name}"
            if key not in reported_keys:
                reported_keys.add(key)
                text = f"will be held when its turn comes: {outcome.text}"
                findings.append(Finding(outcome.rule, text, subject=outcome.pool, remedies=outcome.remedies, key=key))
    return findings[:MAX_WARNINGS]


def _without_current_failures(poll: Poll, turn: Turn, outcomes: list[Outcome]) -> list[Outcome]:
    """Leave out the failures that the pool's next removal reports as waits."""
    records = (*open_replacements(poll), *gate_of(poll.snapshot).records.replacements)
    # While a machine is being replaced, the storage is rebuilding its copies, and the failures may be temporary.
    if any(record.departed_at for record in records):
        return []

    next_machines = removal_candidates(poll, turn.pool, turn.removals[0]) if turn.removals else []
    current_failures = {(outcome.rule, outcome.name) for outcome in find_wipe_blockers(poll, turn.pool, next_machines)}
    return [outcome for outcome in outcomes if (outcome.rule, outcome.name) not in current_failures]

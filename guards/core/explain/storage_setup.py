"""Name a storage setting that will hold a later pool, while an operator can still correct it at leisure."""

from guards.core.gate.conditions.volumes import against_a_wipe, to_be_wiped
from guards.core.gate.plan import plan
from guards.core.outcomes import Status
from guards.core.poll import Poll
from guards.core.verdict import Finding
from guards.shared.preconditions import Probe

MOST_NAMED = 3


def setup_ahead(poll: Poll) -> list[Finding]:
    """Return the `storage-setup` failures of the pools that wait for their turn."""
    if not poll.snapshot.probed.outcomes.get(Probe.STORAGE):
        return []
    turns = [turn for turn in plan(poll) if turn.pool in poll.pools]
    reported: set[str] = set()
    for turn in turns:
        reported.update(wait.key for wait in turn.waits)

    findings = []
    for turn in turns[1:]:  # the first pool reports its failures as waits
        for outcome in against_a_wipe(poll, turn.pool, to_be_wiped(poll, turn.pool)):
            if outcome.rule != "storage-setup" or outcome.status is not Status.FAILED:
                continue
            key = f"{outcome.rule}/{outcome.name}"
            if key not in reported:
                reported.add(key)
                text = f"will be held when its turn comes: {outcome.text}"
                findings.append(Finding(outcome.rule, text, outcome.pool, remedies=outcome.remedies, key=key))
    return findings[:MOST_NAMED]

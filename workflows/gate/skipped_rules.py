"""Warn about the rules that `gate open` bypasses.

An override lets a machine go even if a run would hold it, for example while another machine is down. This module
evaluates the same rules as a run, and words each objection as a warning.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from guards.core.gate.conditions.data_safety import find_blocking_replacements
from guards.core.gate.machines.accounting import outstanding_permits
from guards.core.gate.machines.removals import Loss, Removal
from guards.core.gate.plan import all_holds
from guards.core.model import Pool
from guards.core.poll import Poll
from guards.core.verdict import Finding, Wait
from guards.exits import Exit
from guards.shared import sentences
from guards.shared.text import printable
from workflows.live.last_failure import last_failure
from workflows.live.next_run import predict_refusals
from workflows.live.predicted_waits import predict_waits
from workflows.live.quorum import lost_quorum_notices
from workflows.live.situation import Situation

_GATE_STATE_RULES = ("gate", "override")
"""These rules only say that the gate is down or already open, which is no risk of the removal itself."""
_MAX_REASON_CHARS = 1_000


def overridden_rule_warnings(situation: Situation, pool: Pool, removals: Sequence[Removal]) -> Iterator[str]:
    """Yield every reason for which a run would not permit these removals now."""
    poll = situation.poll
    for notice in lost_quorum_notices(situation):
        yield f"{notice.what} [{notice.rule}]"

    findings: list[Finding] = []
    for removal in removals:
        findings += _blocking_findings(poll, pool, removal)
    if not situation.active_run:
        findings += predict_refusals(situation)

    reasons = [sentences.format_with_rule(finding) for finding in findings if finding.rule not in _GATE_STATE_RULES]
    failure = last_failure(situation)
    if failure and failure.exit != Exit.INTERRUPTED:
        reasons += [f"run {failure.run_name} failed: {cause}" for cause in failure.cause_messages]

    for reason in dict.fromkeys(reasons):
        yield f"a run would not permit this: {printable(reason, _MAX_REASON_CHARS)}"


def _blocking_findings(poll: Poll, pool: Pool, removal: Removal) -> Iterator[Finding]:
    """Yield the holds, open replacements and waits that keep a run from permitting this removal."""
    yield from all_holds(poll, pool, removal)
    if removal.loss is not Loss.NOTHING:
        for record in find_blocking_replacements(poll, pool, removal):
            yield Finding("replacement", f"{record} is open, and waits for {record.wait_message}")

    for wait in _stored_and_predicted_waits(poll, pool, removal):
        if wait.rule != "deadlock":  # a deadlock is stored as a wait, but only reports that the rollout is stuck
            yield replace(wait.finding, subject="")


def _stored_and_predicted_waits(poll: Poll, pool: Pool, removal: Removal) -> list[Wait]:
    pool_waits = [wait for wait in poll.run_state.waits if wait.pool == pool.reference]
    waits = [wait for wait in pool_waits if wait.delayed_machines_text == removal.key]
    is_permitted = any(permit.uid == removal.permit.uid for permit in outstanding_permits(poll.snapshot))
    if not is_permitted:
        known_rules = {wait.rule for wait in waits}  # what a run has stored is more exact than a prediction
        waits += [wait for wait in predict_waits(poll, pool, removal) if wait.rule not in known_rules]
    return waits

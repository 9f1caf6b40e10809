"""The notices about a gate that may let machines go without a permit.

The gate can fail as a whole, for example because the RolloutPermit does not exist. It is then not *live*, and
`Gate.not_found_message` says why. It can also work, but fail to match the removals of one pool. Such gaps
are in `Situation.unintended_gate_gaps`. Both are errors, with any commands that pause the rollout instead.

If the CLI could not test the policy, or could not read everything that would reveal a gap, that is only a note.
"""

from collections.abc import Iterator

from guards.core.gate.commands import CHECK_INSTALLATION
from guards.core.gate.machines.accounting import gate_of
from guards.core.rollout.rules.pause_commands import pause_commands, pause_remedy
from guards.core.wording import join_truncated
from guards.shared.remedies import safe_remedy
from workflows.live.insight import Insight, Level
from workflows.live.policy_liveness import Liveness
from workflows.live.situation import Situation


def gate_health_notices(situation: Situation) -> Iterator[Insight]:
    """Yield `status` notices if the admission gate is not enforcing, is misconfigured or could not be tested."""
    snapshot = situation.poll.snapshot
    if situation.mode.warning_message:
        yield Insight(
            level=Level.WARNING, rule="gate", what=situation.mode.warning_message, remedies=(CHECK_INSTALLATION,)
        )

    if reason := gate_of(snapshot).not_found_message:
        impact = "Runs grant no permits, and Cluster API may replace machines without them."
        if not gate_of(snapshot).raw_object:  # the RolloutPermit does not exist
            impact += " If the binding still exists, it rejects every Machine and MachineSet update instead."
        remedies = [CHECK_INSTALLATION]
        if commands_to_pause := pause_commands(snapshot):
            remedies.append(pause_remedy(commands_to_pause))
        yield Insight(
            level=Level.ERROR,
            rule="gate",
            what=f"The gate is not live: {reason}",
            impact=impact,
            headline="The gate is not live, so machines may be replaced without permits",
            remedies=tuple(remedies),
        )
    elif situation.policy_test_result and situation.policy_test_result.state is Liveness.UNVERIFIED:
        message = f"The gate could not be probed: {situation.policy_test_result.failure_reason}"
        yield Insight(level=Level.INFO, rule="gate", what=message, impact="This output assumes that it is live.")
    yield from _gap_notices(situation)


def _gap_notices(situation: Situation) -> Iterator[Insight]:
    """Yield an error for each pool that the gate should hold but does not, and a note if that was not fully checked."""
    for gap in situation.unintended_gate_gaps:
        headline = f"The gate does not hold {gap.pool}"
        remedies = [safe_remedy(gap.fix_message), CHECK_INSTALLATION]
        if commands_to_pause := pause_commands(situation.poll.snapshot):
            remedies.insert(0, pause_remedy(commands_to_pause))
        yield Insight(
            level=Level.ERROR,
            rule="gate",
            what=f"{headline}: {gap.cause}",
            impact=f"A change can replace its machines without a run. To correct that, {gap.fix_message}.",
            headline=headline,
            remedies=tuple(remedies),
        )

    if situation.unreadable_gap_sources:
        sources = join_truncated(situation.unreadable_gap_sources)
        message = f"Whether the gate holds every pool is not fully checked: could not read {sources}"
        yield Insight(level=Level.INFO, rule="gate", what=message)

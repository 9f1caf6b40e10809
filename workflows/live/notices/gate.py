"""The notices about a gate that may let machines go without a run's supervision.

The gate can fail as a whole, for example because the RolloutPermit does not exist. It is then not *live*, and
`Gate.not_found_message` says why. It can also work, but fail to match the removals of one pool. Such gaps are in
`Situation.unintended_gate_gaps`. Both are errors, with any commands that pause the rollout instead. If the CLI could
not test the policy, or could not read everything that would reveal a gap, that is only a note.

An *override* is an operator's `gate open`. It lets one removal through, or all those of a pool or a Cluster.

A permit is left over if its run has ended without revoking it. While the policy still accepts it, the permit is
*abandoned* and gets a warning, because nothing checks that the removal is still safe. Once the policy rejects it as
*expired*, a note is enough. For some providers that never happens: the gate intercepts the Machine's DELETE request,
for which the policy has no clock. The backstop revokes such a permit at its next pass.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.core.advice.remedies.pause_commands import pause_commands
from guards.core.advice.reports.gate_summary import override_finding
from guards.core.gate.machines.accounting import active_overrides, find_pool_able_to_use, gate_of, outstanding_permits
from guards.core.permits import MACHINE_SET
from guards.core.poll import Poll
from guards.core.verdict import Finding, Level
from guards.core.wording.commands import CHECK_INSTALLATION, close_gate_remedy, trigger_reconcile
from guards.core.wording.phrases import join_truncated
from guards.shared.messages.remedies import Purpose, multi_command_remedy, pause_remedy, safe_remedy
from workflows.live.gate import Liveness, admitted_permits, is_gate_active
from workflows.live.next_run import cluster_command
from workflows.live.situation import Situation


def gate_health_notices(situation: Situation) -> Iterator[Finding]:
    snapshot = situation.poll.snapshot
    if situation.mode.warning_message:
        yield Finding("gate", situation.mode.warning_message, level=Level.WARNING, remedies=(CHECK_INSTALLATION,))

    if reason := gate_of(snapshot).not_found_message:
        impact = "Runs grant no permits, and Cluster API may replace machines without them."
        if not gate_of(snapshot).raw_object:  # the RolloutPermit does not exist
            impact += " If the binding still exists, it rejects every Machine and MachineSet update instead."
        remedies = [CHECK_INSTALLATION]
        if commands_to_pause := pause_commands(snapshot):
            remedies.append(pause_remedy(commands_to_pause))
        yield Finding(
            "gate", f"The gate is not live: {reason}", level=Level.ERROR, impact=impact, remedies=tuple(remedies)
        )
    elif situation.policy_test_result and situation.policy_test_result.state is Liveness.UNVERIFIED:
        message = f"The gate could not be probed: {situation.policy_test_result.failure_reason}"
        yield Finding("gate", message, impact="This output assumes that it is live.")
    yield from _gap_notices(situation)


def _gap_notices(situation: Situation) -> Iterator[Finding]:
    """Yield an error for each pool that the gate should hold but does not, and a note if that was not fully checked."""
    for gap in situation.unintended_gate_gaps:
        effect = gap.describe_effect(gap.pool)
        headline = effect[0].upper() + effect[1:]
        impact = "" if gap.is_about_runs else "A change can replace its machines without a run."
        remedies = [safe_remedy(gap.fix_message), CHECK_INSTALLATION]
        if commands_to_pause := pause_commands(situation.poll.snapshot):
            remedies.insert(0, pause_remedy(commands_to_pause))
        yield Finding(
            "gate",
            f"{headline}: {gap.cause}",
            level=Level.ERROR,
            impact=impact,
            key=str(gap.pool),
            remedies=tuple(remedies),
        )

    if situation.unreadable_gap_sources:
        sources = join_truncated(situation.unreadable_gap_sources)
        message = f"Whether the gate holds every pool is not fully checked: could not read {sources}"
        yield Finding("gate", message)


def override_notices(poll: Poll) -> Iterator[Finding]:
    """Warn about each override from `gate open` that can still let a removal through."""
    for override in active_overrides(poll.snapshot):
        remedies = []
        if pool := find_pool_able_to_use(override.as_permit, poll.snapshot):
            impact = "It admits one removal and is unused."
            remedies.append(safe_remedy("to make the controller use the override now", trigger_reconcile(poll, pool)))
        elif override in gate_of(poll.snapshot).overrides:
            impact = "Its machines are replaced without permits while it lasts."
        else:
            impact = "Its machines need permits again, but can still be deleted with their pool."
        if override.lasts_until_removed and override.has_expired(poll.snapshot.server_time):
            impact += " It has expired, and the backstop has not removed it yet."
        remedies.append(close_gate_remedy(cluster_command("gate close", poll.snapshot)))

        warning = replace(override_finding(poll, override), level=Level.WARNING, since=override.created_at)
        yield replace(warning, impact=impact, remedies=tuple(remedies))


def abandoned_permit_notices(situation: Situation) -> Iterator[Finding]:
    """Warn about permits that an ended run has left behind. A controller can still use them, without any check."""
    snapshot = situation.poll.snapshot
    if situation.active_run or not is_gate_active(snapshot):
        return
    permits = admitted_permits(snapshot)
    if not permits:
        return

    impact = "That removal can start at any time, without any check."
    if any(permit.has_expired(snapshot.server_time) for permit in permits):
        impact = f"It has expired, but a gated DELETE ignores that. {impact}"
    elif all(permit.expires_at and permit.kind == MACHINE_SET for permit in permits):
        impact = "That removal can start until the permit expires, without any check."
    if snapshot.cluster.hold_annotation is not None:
        impact += " The hold annotation does not stop it."

    message = f"{join_truncated(map(str, permits))} still has a permit, and no run is active"
    revoke = multi_command_remedy("revoke the permit", [cluster_command("gate close", snapshot)], Purpose.BRAKE)
    yield Finding("permit", message, level=Level.WARNING, impact=impact, remedies=(revoke,))


def expired_permit_notices(poll: Poll) -> Iterator[Finding]:
    """Yield a note about the leftover permits that the policy no longer accepts."""
    admitted = admitted_permits(poll.snapshot)
    expired = [permit for permit in outstanding_permits(poll.snapshot) if permit not in admitted]
    if expired:
        message = f"The permit of {join_truncated(map(str, expired))} has expired, because no run renewed it"
        impact = "It removes nothing. The next run revokes it, and grants a new one."
        yield Finding("permit", message, impact=impact)

"""The notices about what the gate admits without a run's supervision: overrides and leftover permits.

An *override* is an operator's `gate open`. It lets one removal through, or all those of a pool or a Cluster.

A permit is left over if its run has ended without revoking it. While the policy still accepts it, the permit is
*abandoned* and gets a warning, because nothing checks that the removal is still safe. Once the policy rejects it as
*expired*, a note is enough. For some providers that never happens: the gate intercepts the Machine's DELETE request,
for which the policy has no clock.
"""

from collections.abc import Iterator

from guards.core.gate.commands import trigger_reconcile
from guards.core.gate.machines.accounting import find_pool_able_to_use, outstanding_permits
from guards.core.permits import MACHINE_SET
from guards.core.poll import Poll
from guards.core.wording import join_truncated
from guards.shared.remedies import Purpose, multi_command_remedy, safe_remedy
from guards.shared.text import printable
from workflows.live.gate import active_overrides, admitted_permits, is_gate_active
from workflows.live.insight import Insight, Level, cluster_command
from workflows.live.situation import Situation

_MAX_OVERRIDE_TEXT_LENGTH = 500
"""The limit for an override's notice, which quotes free text from whoever opened the gate."""


def override_notices(poll: Poll) -> Iterator[Insight]:
    """Warn about each override from `gate open` that can still let a removal through."""
    for override in active_overrides(poll.snapshot):
        remedies = []
        if pool := find_pool_able_to_use(override.as_permit, poll.snapshot):
            impact = "It admits one removal and is unused. Make the controller retry now, or close it."
            remedies.append(safe_remedy("to make the controller use the override now", trigger_reconcile(poll, pool)))
        else:
            impact = "Its machines are replaced without permits until it is closed."
        close = cluster_command("gate close", poll.snapshot)
        remedies.append(
            multi_command_remedy("if the override is no longer needed, close the gate", [close], Purpose.BRAKE)
        )

        subject = f"{override.kind} {override.name}"
        message = f"{subject} was opened{override.expiry_suffix} by {override.created_by}: {override.reason}"
        yield Insight(
            level=Level.WARNING,
            rule="override",
            what=printable(message, _MAX_OVERRIDE_TEXT_LENGTH),
            since=override.created_at,
            impact=impact,
            headline=f"An override has opened the gate for {subject}",
            remedies=tuple(remedies),
        )


def abandoned_permit_notices(situation: Situation) -> Iterator[Insight]:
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
    yield Insight(
        level=Level.WARNING, rule="permit", what=message, impact=impact, remedies=(revoke,), details=(message, impact)
    )


def expired_permit_notices(poll: Poll) -> Iterator[Insight]:
    """Yield a note about the leftover permits that the policy no longer accepts."""
    admitted = admitted_permits(poll.snapshot)
    expired = [permit for permit in outstanding_permits(poll.snapshot) if permit not in admitted]
    if expired:
        message = f"The permit of {join_truncated(map(str, expired))} has expired, because no run renewed it"
        impact = "It removes nothing. The next run revokes it, and grants a new one."
        yield Insight(level=Level.INFO, rule="permit", what=message, impact=impact, details=(message,))

"""The notices about a pool that cannot roll out because it is unhealthy, blocked or paused."""

from collections.abc import Iterator
from datetime import timedelta

from guards.core.gate.commands import kubectl
from guards.core.model import Pool
from guards.core.rollout.tracking.completion import is_outdated, pool_blocked_reason
from guards.parameters import Scope
from guards.shared.remedies import Remedy, inspection_remedy
from workflows.live.insight import Insight, Level
from workflows.live.progress import STEADY_PHASES, Phase, machine_phase
from workflows.live.situation import Situation

SETTLE_TIME = timedelta(minutes=1)
"""How long after a change of a machine's Ready condition `status` waits before it reports a blocked control plane.

The Talos provider can take up to 30 s to find a new etcd member after its Node is Ready, which is no cause for alarm.
"""


def unhealthy_control_plane_notices(situation: Situation) -> Iterator[Insight]:
    """Warn if the Talos provider reports etcd or the control-plane components as unhealthy, which holds up a rollout.

    There is no warning during a machine replacement, when that is normal.
    """
    for pool in situation.poll.pools:
        machines = situation.poll.snapshot.machines_in_pool(pool)
        are_all_steady = all(machine_phase(machine) in STEADY_PHASES for machine in machines)
        is_at_rest = len(machines) == pool.replicas and are_all_steady
        if pool.health_problems and is_at_rest and not _has_recent_ready_change(situation, pool):
            yield Insight(
                level=Level.WARNING,
                what=f"{pool}: {'; '.join(pool.health_problems)}",
                impact="Its provider replaces no machine until that is healthy.",
                headline="The control plane is not healthy, so its provider replaces no machine",
                remedies=(_inspect_pool(situation, pool),),
            )


def blocked_pool_notices(situation: Situation) -> Iterator[Insight]:
    """Yield a notice for each pool whose controller is blocked from creating a machine.

    It is a warning, unless the block is an expected effect of a control-plane rollout in progress.
    """
    snapshot = situation.poll.snapshot
    control_plane = snapshot.machines_in_scope(Scope.CONTROL_PLANE)
    is_control_plane_rolling = any(machine_phase(machine) is not Phase.DONE for machine in control_plane)

    for pool in situation.poll.pools:
        if cause := pool_blocked_reason(snapshot, pool):
            may_be_transient = pool.scope is Scope.WORKERS or _has_recent_ready_change(situation, pool)
            is_expected = is_control_plane_rolling and may_be_transient
            yield _blocked_pool_notice(situation, pool, cause, is_expected=is_expected)


def _blocked_pool_notice(situation: Situation, pool: Pool, cause: str, *, is_expected: bool) -> Insight:
    headline = f"{pool} is blocked"
    message = f"{headline}: {cause}"
    if is_expected:
        return Insight(level=Level.INFO, what=message, headline=headline)
    return Insight(
        level=Level.WARNING,
        what=message,
        headline=headline,
        impact="Its rollout cannot continue until that is resolved.",
        remedies=(_inspect_pool(situation, pool),),
    )


def _has_recent_ready_change(situation: Situation, pool: Pool) -> bool:
    snapshot = situation.poll.snapshot
    for machine in snapshot.machines_in_pool(pool):
        if machine.ready_since and snapshot.server_time - machine.ready_since <= SETTLE_TIME:
            return True
    return False


def _inspect_pool(situation: Situation, pool: Pool) -> Remedy:
    return inspection_remedy(f"check {pool}", kubectl(situation.poll, f"describe {pool.kubectl_resource} {pool.name}"))


def paused_pool_notices(situation: Situation) -> Iterator[Insight]:
    """Yield a note for each paused pool that a run skips, if there is anything to roll out."""
    poll = situation.poll
    if not any(is_outdated(poll.snapshot, pool) for pool in poll.pools):
        return
    for pool in poll.skipped_pools:
        if pool.is_paused:
            impact = "Other pools can still roll out."
            yield Insight(level=Level.INFO, rule="paused", what=f"{pool} is paused", impact=impact)

"""Refuse a run while the cluster is paused or on hold, and say how to resume it."""

from collections.abc import Iterator

from guards.core.gate import commands
from guards.core.poll import Poll
from guards.core.verdict import Finding
from guards.shared.naming import HOLD_ANNOTATION, PAUSED_ANNOTATION
from guards.shared.remedies import safe_remedy


def check_not_paused(poll: Poll) -> Iterator[Finding]:
    """Refuse a run while objects are paused: the rollout would stall, and a deleted machine would not be replaced."""
    # `capi-rollout release` undoes only what `capi-rollout brake` has paused: pools, and their updating Machines. Any
    # other paused Machine needs a command of its own.
    paused_pools = {pool.name for pool in poll.pools if pool.is_paused}
    manually_paused = {}
    for machine in poll.machines:
        is_covered_by_release = bool(machine.in_place_update_message) and machine.pool in paused_pools
        if machine.paused and not is_covered_by_release:
            manually_paused[f"Machine {machine.name}"] = machine

    for reference in poll.blocking_pauses:
        if reference in manually_paused:
            resume = commands.end_maintenance_remedy(poll, manually_paused[reference])
        else:
            advice = f"resume what is paused ({PAUSED_ANNOTATION}- or spec.paused)"
            resume = safe_remedy(advice, commands.cli(poll, "release"))
        yield Finding("paused", f"{reference} is paused", remedies=(resume,))


def check_hold_annotation(poll: Poll) -> Iterator[Finding]:
    """Refuse a run while the Cluster has the hold annotation."""
    cluster = poll.snapshot.cluster
    if cluster.hold_annotation is not None:
        text = f"Cluster {cluster.name}: annotation {HOLD_ANNOTATION} is {cluster.hold_annotation!r}"
        yield Finding("hold", text, remedies=(commands.remove_hold_remedy(poll),))

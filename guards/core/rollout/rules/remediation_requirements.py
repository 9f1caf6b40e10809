"""Refuse a run whose remediation settings cannot work.

With `maxRemediations` above 0, a run reboots or deletes a new machine that is still stuck after `stuckAfter`. The
cluster must support that, and no other timeout may expire first.
"""

from collections.abc import Iterator

from guards.core.poll import Poll
from guards.core.verdict import Finding
from guards.shared.durations import format_duration
from guards.shared.remedies import safe_remedy


def check_remediation_support(poll: Poll) -> Iterator[Finding]:
    """Refuse the run if `maxRemediations` is above 0 but the cluster does not support remediation.

    The check is skipped if the config file names the wrong control-plane provider. `maxRemediations` may then come from
    the wrong provider's defaults, which is no reason to block a rollout of the workers.
    """
    snapshot = poll.snapshot
    limit = poll.parameters.max_remediations
    if limit and snapshot.no_remediation_reason and not snapshot.provider_mismatch_error:
        text = f"maxRemediations is {limit}, but {snapshot.no_remediation_reason}"
        fix = safe_remedy("set maxRemediations to 0 and use a MachineHealthCheck")
        yield Finding("provider", text, subject=f"Cluster {snapshot.cluster.name}", remedies=(fix,))


def check_remediation_conflicts(poll: Poll) -> Iterator[Finding]:
    """If remediation is enabled, refuse a MachineHealthCheck whose node startup timeout is shorter than `stuckAfter`.

    The MachineHealthCheck would compete with this tool's remediation. It would also delete slowly booting machines in a
    loop.
    """
    if poll.parameters.max_remediations > 0:
        yield from check_startup_timeouts(poll)


def check_startup_timeouts(poll: Poll) -> Iterator[Finding]:
    """Yield the MachineHealthChecks that would remediate a starting machine before `stuckAfter` has passed."""
    stuck_after = poll.parameters.stuck_after
    machine_names = {machine.name for machine in poll.machines}
    for check in poll.snapshot.machine_health_checks:
        timeout = check.startup_timeout
        if machine_names.isdisjoint(check.machine_names):
            continue
        if timeout is not None and timeout < stuck_after:
            yield Finding(
                "health-check",
                f"MachineHealthCheck {check.name}: its node startup timeout is {format_duration(timeout)}, must be 0 "
                f"or at least stuckAfter ({format_duration(stuck_after)}): it would delete a machine that "
                "is still booting",
                remedies=(safe_remedy(f"set the node startup timeout of MachineHealthCheck {check.name} in git"),),
            )


def check_stuck_after(poll: Poll) -> Iterator[Finding]:
    """Refuse a `stuckAfter` that is not shorter than the progress timeout, because remediation would never start."""
    stuck_after = poll.parameters.stuck_after
    may_remediate = poll.parameters.max_remediations > 0
    for scope in poll.scopes:
        limit = poll.progress_timeout(scope)
        if may_remediate and poll.snapshot.pools_in_scope(scope) and stuck_after >= limit:
            yield Finding(
                "stuck-after",
                f"stuckAfter is {format_duration(stuck_after)}, must be shorter than the timeout of "
                f"{scope} ({format_duration(limit)}): otherwise remediation never starts",
            )

"""Check whether the retry that an operator has asked for is possible.

A retry replaces a faulty successor once more. The operator names the successor with `--machine` (the parameter
`repair_machines`) in a run that is not a repair run.
"""

from collections.abc import Iterator

from guards.core.explain.retry_runs import suggest_retries
from guards.core.gate import commands
from guards.core.gate.machines.removals import is_named_retry
from guards.core.gate.machines.versions import waits_for_control_plane
from guards.core.gate.plan import is_any_unavailable, plan
from guards.core.gate.replacements.records import retried_records
from guards.core.poll import Poll
from guards.core.verdict import Finding
from guards.core.wording import join_truncated
from guards.shared.remedies import inspection_remedy


def check_retry_names(poll: Poll) -> Iterator[Finding]:
    """Refuse the run if `--machine` names a machine that cannot be retried.

    If the name were ignored, the run would continue the rollout and wipe healthy machines instead.
    """
    retryable_names = {record.successor_name for record in retried_records(poll)}
    invalid_names = [name for name in poll.parameters.repair_machines if name not in retryable_names]
    if invalid_names and not poll.parameters.repair:
        names = join_truncated(invalid_names)
        text = f"{names} cannot be retried: only the outdated successor of an open replacement can"
        status_command = commands.cli(poll, "status")
        check = inspection_remedy("check the name, and that a commit has outdated the machine", status_command)
        yield Finding("retry", text, remedies=(check, commands.explain_remedy(poll)))


def find_impossible_retry(poll: Poll) -> Finding | None:
    """Return why the run can retry none of the successors that `--machine` names, or None if it can.

    The result is also None while a machine is unavailable, because the order of the removals may still change.
    """
    records = retried_records(poll)
    if not records or is_any_unavailable(poll):
        return None

    reason = "Cluster API would remove another machine first, or could do so"
    for pool_plan in plan(poll):
        if not any(is_named_retry(poll, pool_plan.pool, removal) for removal in pool_plan.removals):
            continue
        if not poll.parameters.covers(pool_plan.pool.scope):
            reason = f"{pool_plan.pool} is not in this run's scope"
        elif waits_for_control_plane(poll.snapshot, pool_plan.pool):
            reason = "Cluster API creates no successor until the control plane has its new version"
        else:
            return None

    successor_names = join_truncated(record.successor_name for record in records)
    return Finding("retry", f"{successor_names} cannot be retried: {reason}", remedies=suggest_retries(poll, records))

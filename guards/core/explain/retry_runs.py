"""Decide when to suggest a retry: a run that replaces a new machine (the successor) again.

A successor can be Ready and still not work, so that a hook or a check fails. It may hold data by then, so a run removes
it only if the operator names it with `--machine`.

A `record` tracks one replacement, from the removal of the old machine until its successor has passed the checks.
"""

from collections.abc import Iterable
from dataclasses import replace

from guards.core.explain.new_machines import was_seen_ready
from guards.core.explain.retry_offers import retry_as_remedy
from guards.core.explain.retry_preparation import prepare_retry
from guards.core.gate import commands
from guards.core.gate.conditions.check_skips import describe_other_outages
from guards.core.gate.conditions.checks import is_failing_check
from guards.core.gate.conditions.completion import completion_waits
from guards.core.gate.conditions.hooks import find_successor
from guards.core.gate.conditions.records import open_replacements
from guards.core.gate.conditions.upgrade_cycle import count_blocked_replicas
from guards.core.gate.machines.accounting import gate_of
from guards.core.gate.machines.health import is_reverted
from guards.core.gate.machines.retried import is_retried
from guards.core.gate.machines.roster import find_record_pool
from guards.core.gate.machines.versions import could_join_now
from guards.core.model import Machine, Pool, Ready
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from guards.core.verdict import Finding
from guards.shared.remedies import Purpose, Remedy

NO_FAILING_CHECK = "no-failing-check"
"""The key of a finding that asks for a new run while no successor fails a check. `explain` reads it later."""


def suggest_retries(poll: Poll, records: Iterable[Replacement], *, active: bool = False) -> tuple[Remedy, ...]:
    """Return the retry of each record's successor that may hold data, if no other machine is missing.

    Cluster API creates no worker during a control-plane upgrade. If that is why a machine is missing, return the
    remedy that lets Cluster API create it instead.

    `active` means that a run is in progress, behind which the retry would queue.
    """
    remedies: list[Remedy] = []
    for record in records:
        successor = find_successor(poll, record)
        pool = find_record_pool(poll, record)
        if successor is None or pool is None or pool.is_exempt:
            continue
        if not record.successor_was_ready:
            continue  # the successor holds no data, so an ordinary run can remove it
        if not record.gone_at or successor.maintenance_annotations:
            continue  # the old machine is not gone yet, or an operator has asked to leave the successor alone

        if any(describe_other_outages(poll, successor)):
            remedies += _missing_worker_remedies(poll)
        else:
            remedies.append(_build_retry(poll, record, pool, successor, active=active))
    return tuple(dict.fromkeys(remedies))


def _missing_worker_remedies(poll: Poll) -> list[Remedy]:
    """Return the remedy that lets Cluster API create missing workers during the control plane's upgrade, if any."""
    for pool in poll.snapshot.pools:
        if count_blocked_replicas(poll, pool) and could_join_now(poll.snapshot, pool):
            return [commands.skip_upgrade_wait_remedy(poll, pool)]
    return []


def with_revert_retry(poll: Poll, new_run_finding: Finding) -> Finding:
    """Return the finding that asks for a new run after a commit, with a retry as its first remedy if one is needed.

    That is the case if the commit reverts a change whose successor makes a check fail. An ordinary run would wait for
    the same check, so only a retry can finish the revert.
    """
    failing_records = []
    for record in open_replacements(poll):
        if any(is_failing_check(wait) for wait in completion_waits(poll, record)):
            failing_records.append(record)
    if not failing_records:
        return replace(new_run_finding, key=NO_FAILING_CHECK)
    retries = [retry for retry in suggest_retries(poll, failing_records) if retry.finishes_a_revert]
    return replace(new_run_finding, remedies=(*retries, *new_run_finding.remedies))


def _build_retry(poll: Poll, record: Replacement, pool: Pool, successor: Machine, *, active: bool) -> Remedy:
    """Return the retry of one successor. It ranks first among the remedies if it is all that a revert still needs."""
    preparation = prepare_retry(poll, record, pool, successor)
    retry = retry_as_remedy(poll, record, successor, preparation, active=active)
    if preparation.needs_commit or preparation.needs_shutdown:
        return retry
    # For a pool's only machine, nothing tells a revert from a correction, and the retry finishes either.
    is_alone = len(poll.snapshot.machines_in_pool(pool)) == 1
    if (is_alone or is_reverted(poll, pool, successor)) and _is_best_first_remedy(poll, record, successor):
        # This purpose marks the retry as the last step of a revert, which ranks it first.
        return replace(retry, purpose=Purpose.FINISH)
    return retry


def _is_best_first_remedy(poll: Poll, record: Replacement, successor: Machine) -> bool:
    """Return whether nothing is worth trying before the retry."""
    has_hold_annotation = poll.snapshot.cluster.hold_annotation is not None
    if gate_of(poll.snapshot).not_found_message or has_hold_annotation or poll.blocking_pauses:
        return False  # the run would be refused
    if any(machine.maintenance_annotations for machine in poll.snapshot.machines):
        return False  # the maintenance may be why a check fails, and the retry would wait for its end
    if is_retried(poll, record):
        return False  # this run already is the retry, so the operator must first fix what blocks it
    if successor.node_ready_status is not Ready.TRUE:
        return False  # it may have worked before it failed, and a repair would keep its data
    # No hook or check can have failed on a successor that no run has seen Ready.
    return was_seen_ready(poll, successor)

"""The holds of a retry, in which an operator has a failed successor replaced again, and vouches for its data.

The successor may be the reason why a health check fails, so a retry does not wait for that check. In return, every
other machine must be available, and no other removal may be under way.
"""

from collections.abc import Iterator, Sequence

from guards.core.gate.conditions.priority import skips_the_queue
from guards.core.gate.conditions.removal_checks import describe_other_outages
from guards.core.gate.machines.accounting import count_worst_case_down, find_other_member_permit
from guards.core.gate.machines.removals import Removal, is_named_retry
from guards.core.gate.replacements.records import retried_records
from guards.core.model import Pool
from guards.core.poll import Poll
from guards.core.verdict import Finding
from guards.core.wording.phrases import join_truncated
from guards.shared.argo.stages import Stage


def retry_holds(poll: Poll, pool: Pool, removal: Removal, allowed: Sequence[Removal]) -> Iterator[Finding]:
    """Yield why a retry must wait, or why another removal must wait for a retry.

    `allowed` has the removals that are ahead in the queue and get a permit at this poll.
    """
    if not is_named_retry(poll, pool, removal):
        records = retried_records(poll)
        if records and not skips_the_queue(poll, removal):
            successor_names = join_truncated(record.successor_name for record in records)
            yield Finding("retry", f"the retry of {successor_names} goes first")
        return

    for reason in describe_other_outages(poll, removal.machines[0]):
        yield Finding("retry", f"a retry needs every other machine, and {reason}")

    # If hooks for the failed successor were still running, their success would count for the next successor.
    for machine_round in poll.run_state.hooks.rounds:
        if machine_round.stage is Stage.FINISH and not machine_round.is_finished:
            yield Finding("retry", f"the afterMachine hooks of {machine_round.machine_name} are still running")
    for earlier in allowed:
        yield Finding("retry", f"{earlier} goes first")

    # Control-plane permits are tested separately, because the count misses a permit for a surplus machine.
    has_other_member_permit = find_other_member_permit(poll, removal.permit) is not None
    worst_case_down = sum(count_worst_case_down(poll, any_pool, [removal.permit]) for any_pool in poll.snapshot.pools)
    if has_other_member_permit or worst_case_down > 1:
        yield Finding("retry", "an earlier permit may still be used")

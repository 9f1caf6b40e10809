"""The holds of a retry, in which an operator names a failed successor to be replaced again (`submit --machine NAME`).

The successor may be the reason why a health check fails, so a retry does not wait for that check. In return, every
other machine must be available, and no other removal may be under way.
"""

from collections.abc import Iterator, Sequence

from guards.core.gate.conditions.checks import what_else_is_missing
from guards.core.gate.conditions.priority import skips_the_queue
from guards.core.gate.conditions.records import retried_records
from guards.core.gate.machines.accounting import other_members_permit, unavailable
from guards.core.gate.machines.removals import Removal
from guards.core.gate.machines.retried import is_named_retry
from guards.core.model import Pool
from guards.core.poll import Poll
from guards.core.verdict import Finding
from guards.core.wording import few
from guards.shared.stages import Stage


def retry_holds(poll: Poll, pool: Pool, removal: Removal, allowed: Sequence[Removal]) -> Iterator[Finding]:
    """Yield why a retry must wait, or why another removal must wait for a retry.

    `allowed` has the removals that are ahead in the queue and get a permit at this poll.
    """
    if not is_named_retry(poll, pool, removal):
        records = retried_records(poll)
        if records and not skips_the_queue(poll, removal):
            yield Finding("retry", f"the retry of {few(record.successor for record in records)} goes first")
        return
    for reason in what_else_is_missing(poll, removal.machines[0]):
        yield Finding("retry", f"a retry needs every other machine, and {reason}")
    for round_ in poll.run_state.rounds:
        if round_.stage is Stage.FINISH and not round_.finished:  # its success would count for the next successor
            yield Finding("retry", f"the afterMachine hooks of {round_.machine} are still running")
    for earlier in allowed:
        yield Finding("retry", f"{earlier} goes first")
    # The permit of a surplus control-plane machine makes no replica unavailable.
    member_may_go = other_members_permit(poll, removal.permit) is not None
    worst_case = sum(unavailable(poll, any_pool, [removal.permit]) for any_pool in poll.snapshot.pools)
    if member_may_go or worst_case > 1:
        yield Finding("retry", "an earlier permit may still be used")

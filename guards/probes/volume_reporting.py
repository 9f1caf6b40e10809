"""How the probes `local_volumes` and `last_copies`, which run per pool, report on the cluster as a whole."""

from guards.core.gate.conditions.preconditions import pools_to_replace
from guards.core.model import Pool
from guards.core.outcomes import PreconditionOutcome, Status
from guards.probes.context import ProbeContext
from guards.probes.workload_reads import FailedRead, failed_read_remedies
from guards.shared.rules import RuleId
from guards.shared.text import printable

_MAX_CAUSE_LENGTH = 400


def failed_read_outcome(context: ProbeContext, pool: Pool, rule: RuleId, failure: FailedRead) -> PreconditionOutcome:
    text = f"the volumes cannot be read: {printable(failure.cause, _MAX_CAUSE_LENGTH)}"
    remedies = failed_read_remedies(context, failure)
    return PreconditionOutcome(
        rule=rule,
        status=Status.UNKNOWN,
        pool_reference=pool.reference,
        object_name=pool.name,
        message=text,
        remedies=remedies,
        lacks_kubeconfig=failure.lacks_kubeconfig,
    )


def is_first_rolling_pool(context: ProbeContext, pool: Pool) -> bool:
    """Return whether this is the first pool to be replaced, so that a warning about the cluster appears only once."""
    rolling = context.read_once(rolling_pools)
    return not rolling or rolling[0] == pool


def rolling_pools(context: ProbeContext) -> list[Pool]:
    pools = pools_to_replace(context.snapshot)
    return [pool for pool in pools if context.parameters.covers(pool.scope) and not pool.is_paused]

"""The `gate` object of `status -o json` and `plan -o json`."""

from datetime import datetime

from guards.core.gate.machines.accounting import active_overrides
from guards.core.gate.plan import PoolGatePlan, plan
from guards.core.permits import Override
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from workflows.holding.evidence import GateGap
from workflows.live.base_document import Document
from workflows.live.gate import Admission, Liveness, admission_state, is_gate_active
from workflows.live.replacements import known_open_replacements
from workflows.live.situation import Situation


class NextRemoval(Document):
    """The machines that one pool is expected to remove next, and whether the gate allows that."""

    kind: str
    pool: str
    machines: tuple[str, ...]
    """The machines expected to be removed; empty if the pool only scales down a replica that has no machine."""
    state: Admission
    rule: str
    """ID of the rule that withholds the permit for this removal; empty if a run would grant it.

    Without an active run, `check` and `unknown` also stand for results that only a run evaluates.
    """
    reason: str


class OverrideStatus(Document):
    """A manual override from `gate open` that can still let a machine's removal through the gate."""

    kind: str
    name: str
    by: str
    reason: str
    at: datetime | None
    expires_at: datetime | None = None
    """When the override expires, if it does. After that it is listed only while it still admits a DELETE."""


class ReplacementStatus(Document):
    """An unfinished machine replacement.

    It lasts from the permit until the new machine has passed the soak time and health checks.
    """

    name: str
    """The key of this replacement's record in the RolloutPermit; usually the name of the Machine being replaced."""
    pool: str
    """The pool of the replaced machine: `control-plane` or `workers/NAME`."""
    cause: str
    """How the replacement began.

    `permit`: a run permitted the removal. `go-ahead`: it did so for `submit --replace`. `unpermitted`: the machine was
    removed without a permit, for example by an override or a manual delete. `inferred`: no run saw the removal, so it
    was deduced afterwards.
    """
    opened_at: datetime
    departed_at: datetime | None
    """When the old machine's removal began; null if it is permitted but has not begun."""
    successor: str
    """Name of the new Machine; empty until there is one."""
    in_place: bool
    scale_down: bool
    """True if the pool was scaled down, so that no new machine replaces the old one."""
    available_at: datetime | None
    """When the new machine became available. The soak time and the health checks' `stableFor` periods start then."""
    waiting_for: str
    """Human-readable reason why the machine replacement is not finished.

    It names a failing health check only while an active run is evaluating that check.
    """


class UngatedPool(Document):
    """A pool whose machines go without permits, although the admission policy is active."""

    kind: str
    pool: str
    reason: str
    intended: bool
    """True for an exempt pool or an unsupported kind. Any other makes the gate's `state` `down`."""


class GateStatus(Document):
    """The admission gate."""

    state: Liveness
    reason: str
    """Why the policy is not active or misses a pool (`state` is `down`) or could not be tested (`unverified`)."""
    pending: tuple[NextRemoval, ...]
    """The next removal of each pool, in rollout order. Empty if the admission policy is not active."""
    overrides: tuple[OverrideStatus, ...]
    replacements: tuple[ReplacementStatus, ...] = ()
    """The unfinished machine replacements, oldest first. The rollout is not complete while there is one."""
    ungated: tuple[UngatedPool, ...] = ()


def build_gate_status(situation: Situation, poll: Poll) -> GateStatus | None:
    """Return the gate's status, or None in watch mode.

    `poll` must be limited to the scope (control plane, workers or both) of the run being described.
    """
    if situation.policy_test_result is None:
        return None
    pool_plans = plan(poll) if is_gate_active(poll.snapshot) else ()

    state = situation.policy_test_result.state
    reason = situation.policy_test_result.failure_reason
    if situation.unintended_gate_gaps:  # the policy misses a pool that it should hold
        state = Liveness.DOWN
        reason = "; ".join(str(gap) for gap in situation.unintended_gate_gaps)

    return GateStatus(
        state=state,
        reason=reason,
        ungated=tuple(_ungated_pool(gap) for gap in situation.gate_gaps),
        pending=tuple(_next_removal(poll, pool_plan) for pool_plan in pool_plans),
        overrides=tuple(_override_status(override) for override in active_overrides(poll.snapshot)),
        replacements=tuple(_replacement_status(record) for record in known_open_replacements(situation)),
    )


def _override_status(override: Override) -> OverrideStatus:
    return OverrideStatus(
        kind=override.kind,
        name=override.name,
        by=override.created_by,
        reason=override.reason,
        at=override.created_at,
        expires_at=override.expires_at,
    )


def _replacement_status(record: Replacement) -> ReplacementStatus:
    return ReplacementStatus(
        name=record.name,
        pool=record.pool_key,
        cause=record.cause,
        opened_at=record.opened_at,
        departed_at=record.removal_started_at,
        successor=record.successor_name,
        in_place=record.is_in_place,
        scale_down=record.is_scale_down,
        available_at=record.available_at,
        waiting_for=record.wait_message,
    )


def _ungated_pool(gap: GateGap) -> UngatedPool:
    return UngatedPool(kind=gap.pool.kind, pool=gap.pool.name, reason=gap.cause, intended=not gap.contradicts_config)


def _next_removal(poll: Poll, pool_plan: PoolGatePlan) -> NextRemoval:
    """Describe the removals that the plan allows now or, if there are none, the pending ones and their hold."""
    removals = pool_plan.allowed_removals or pool_plan.removals
    rule = reason = ""
    if pool_plan.blocking_finding and not pool_plan.allowed_removals:
        rule = pool_plan.blocking_finding.rule
        reason = pool_plan.blocking_finding.text_with_remedies

    names = []
    for removal in removals:
        names += [machine.name for machine in removal.machines]
    return NextRemoval(
        kind=pool_plan.pool.kind,
        pool=pool_plan.pool.name,
        machines=tuple(names),
        state=admission_state(poll.snapshot, pool_plan.pool),
        rule=rule,
        reason=reason,
    )

"""The `gate` object of `status -o json` and `plan -o json`."""

from datetime import datetime

from guards.core.gate.plan import Turn, plan
from guards.core.poll import Poll
from guards.core.verdict import Finding
from workflows.live.base_document import Document
from workflows.live.gate import Admission, active_overrides, admission, is_gated
from workflows.live.mode import Liveness
from workflows.live.replacements import holding_back, replacements_of
from workflows.live.situation import Situation


class NextRemoval(Document):
    """The next removal of one pool."""

    kind: str
    pool: str
    machines: tuple[str, ...]
    """The machines expected to be removed; empty if only an unfilled replica is dropped."""
    state: Admission
    rule: str
    """The rule that withholds the permit; empty if a run grants it."""
    reason: str


class OverrideStatus(Document):
    """An override that can still admit a removal."""

    kind: str
    name: str
    by: str
    reason: str
    at: datetime | None


class ReplacementStatus(Document):
    """An open replacement: one replica, from its permit until its successor has passed the soak time and checks."""

    name: str
    """The key of its record in the RolloutPermit; usually the Machine that is replaced."""
    pool: str
    """control-plane, or workers/NAME."""
    cause: str
    """How it began: permit; unpermitted, such as an override or a manual delete; or inferred, if no run saw the
    departure.
    """
    opened_at: datetime
    departed_at: datetime | None
    """When the old machine left; null while the permit is unused."""
    successor: str
    """Name of the new Machine; empty until there is one."""
    in_place: bool
    scale_down: bool
    """True if the replica was removed, so that there is no successor."""
    available_at: datetime | None
    """When the successor became available, which starts the soak time and stableFor."""
    waiting_for: str
    """Human-readable reason why it is still open. A check is marked as failing only while a run evaluates it."""


class GateStatus(Document):
    """The admission gate of enforce mode."""

    state: Liveness
    reason: str
    """Why the gate is down or unverified."""
    pending: tuple[NextRemoval, ...]
    """The next removal of each pool, in rollout order; empty while the gate is down."""
    overrides: tuple[OverrideStatus, ...]
    replacements: tuple[ReplacementStatus, ...] = ()
    """The open replacements, oldest first. The rollout is not complete while there is one."""


def gate_status(now: Situation, poll: Poll) -> GateStatus | None:
    """Return the gate's status, or None in watch mode. `poll` must have the scope of the relevant run."""
    if now.proof is None:
        return None
    overrides = active_overrides(poll.snapshot)
    return GateStatus(
        state=now.proof.state,
        reason=now.proof.reason,
        pending=tuple(_next_removal(poll, turn) for turn in plan(poll) if is_gated(poll.snapshot)),
        overrides=tuple(OverrideStatus.model_validate(each, from_attributes=True) for each in overrides),
        replacements=tuple(ReplacementStatus.model_validate(r, from_attributes=True) for r in replacements_of(now)),
    )


def _next_removal(poll: Poll, turn: Turn) -> NextRemoval:
    hold = None if turn.allowed else turn.hold
    if record := holding_back(poll, turn):
        hold = Finding("replacement", f"{record} is open")
    return NextRemoval(
        kind=turn.pool.kind,
        pool=turn.pool.name,
        machines=tuple(m.name for removal in turn.allowed or turn.removals for m in removal.machines),
        state=admission(poll.snapshot, turn.pool),
        rule=hold.rule if hold else "",
        reason=hold.text if hold else "",
    )

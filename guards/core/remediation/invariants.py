"""Safety invariants, asserted just before every remediation action, also in production.

They are implemented independently of the decision code. A violation is a bug in this program: no action is taken, and
the run exits with code 1.
"""

from collections.abc import Iterator
from datetime import datetime, timedelta

from guards.core.evidence import Answer, EtcdView, Round
from guards.core.lease_state import Action, LeaseState, RemediationRecord, State
from guards.core.model import Machine, Ready, Snapshot
from guards.core.poll import Poll
from guards.core.remediation.advice import Order
from guards.parameters import BudgetScope, Parameters, Remediate, Scope

EVIDENCE_AGE = timedelta(seconds=10)


class Violated(AssertionError):
    """Raised when an action would violate a safety invariant. The message names the invariants and the action."""


def assert_before_act(order: Order, poll: Poll, answers: Round, ledger: LeaseState) -> None:
    """Raise Violated if the planned reboot or delete (`order`) would break a safety invariant.

    `ledger` is the state stored in the Lease. The action must already be recorded there as intended.
    """
    broken = [*_invariants(order, poll, answers, ledger)]
    if broken:
        raise Violated(f"{order.rung.action} of Machine {order.machine.name} would violate {'; '.join(broken)}")


def too_old(snapshot: Snapshot, answers: Round, now: datetime, server_ahead: timedelta) -> bool:
    """Return whether the snapshot or the Talos responses are too old to show that the peers are available.

    The age is measured on both the pod's clock and the API server's, and the larger one counts. The pod's clock alone
    would miss time during which its host was frozen.
    """
    oldest = min(snapshot.taken_at, answers.begun_at)
    return max(now - oldest, now + server_ahead - oldest - snapshot.server_ahead) > EVIDENCE_AGE


def _invariants(order: Order, poll: Poll, answers: Round, ledger: LeaseState) -> Iterator[str]:
    """Yield the safety invariants that this reboot or delete would violate.

    They are computed from the raw observations, independently of the rules that chose the action.
    """
    machine, action = order.machine, order.rung.action
    snapshot, parameters = poll.snapshot, poll.parameters
    beside = [scope for scope in Scope if parameters.covers(scope)]
    if machine.scope is Scope.CONTROL_PLANE and parameters.budget_scope is BudgetScope.SCOPE:
        beside = [machine.scope]  # workers depend on the control plane, but not the reverse
    others = [m for m in snapshot.machines if m.scope in beside and m.uid != machine.uid]
    slots = sum(pool.replicas for pool in snapshot.pools if pool.scope in beside)
    if not all(_is_well(m, answers) for m in others) or len(others) != slots - 1:
        yield "available-peers (another machine is missing, is not confirmed available, or does not answer)"
    if machine.scope is Scope.CONTROL_PLANE and not _keeps_quorum(machine, others, answers):
        yield "etcd-quorum (too few healthy etcd members would remain)"
    unsafe = {each.machine for pool in snapshot.pools for each in pool.deletions if each.unsafe}
    if action is Action.DELETE and machine.name in unsafe:
        yield "etcd-quorum (the provider's hook would not remove its etcd member)"
    yield from _counted(machine, action, ledger, snapshot, parameters)
    if machine.foreign or machine.paused or machine.deleting_since or snapshot.cluster.uid != poll.memory.cluster_uid:
        yield "acting-scope (outside the acting scope)"
    if not machine.uid or not machine.resource_version:
        yield "exact-object (no UID or resourceVersion for the preconditions)"
    own = answers.machines.get(machine.uid)
    says_well = isinstance(own, Answer) and own.ready
    if says_well or machine.ready is Ready.TRUE or machine.stale or machine.unread or machine.updating:
        yield "confirmed-down (it is not confirmed down)"
    if action is Action.DELETE and parameters.remediate is Remediate.REBOOT:
        yield "allowed-action (remediate is reboot)"
    itself = own.hostname if isinstance(own, Answer) else machine.node
    if not parameters.node_name or parameters.node_name in (machine.node, itself, *machine.hostnames):
        yield "own-node (the node this runs on)"
    if not order.why:
        yield "named-evidence (no evidence named)"


def _counted(
    machine: Machine, action: Action, ledger: LeaseState, snapshot: Snapshot, parameters: Parameters
) -> Iterator[str]:
    """Yield each safety invariant that the reboots and deletes recorded in the Lease violate.

    At most `maxRemediations` actions are allowed in 24 hours (`action-limit`). The planned action must be recorded
    exactly once for this Machine (`once-only`). It must be the only action marked as about to be sent
    (`recorded-intent`).
    """
    real = [act for act in ledger.acts if not (act.action is Action.REBOOT and act.state is State.REFUSED)]
    recent = [act for act in real if snapshot.taken_at - act.at < timedelta(hours=24)]
    if len(recent) > parameters.max_remediations:
        yield "action-limit (more actions than maxRemediations)"
    if sum(act.uid == machine.uid and act.action is action for act in real) != 1:
        yield "once-only (not exactly one action of this kind on this Machine)"
    intents: list[RemediationRecord] = [act for act in ledger.acts if act.state is State.INTENDED]
    if [(act.uid, act.action) for act in intents] != [(machine.uid, action)]:
        yield "recorded-intent (no recorded intent, or more than this one)"


def _is_well(machine: Machine, answers: Round) -> bool:
    seen = machine.ready is Ready.TRUE and not (machine.stale or machine.unread)
    untouched = machine.deleting_since is None and not (machine.updating or machine.unmet or machine.foreign)
    settled = machine.available is Ready.TRUE or machine.scope is Scope.CONTROL_PLANE
    answer = answers.machines.get(machine.uid)
    return seen and untouched and settled and isinstance(answer, Answer) and answer.stage in ("booting", "running")


def _keeps_quorum(target: Machine, others: list[Machine], answers: Round) -> bool:
    """Return whether etcd keeps its quorum without the target.

    Every listed member has a vote, and only members that responded count as alive.
    """
    views = [answers.etcd.get(m.uid) for m in others if m.scope is Scope.CONTROL_PLANE]
    alive = [view for view in views if isinstance(view, EtcdView)]
    if len(alive) < 2 or len(alive) != len(views):
        return False
    listed = {member.id for view in alive for member in view.members}
    left = {view.member_id for view in alive} & listed
    gone = listed - left
    return len(gone) <= 1 and 2 * len(left) > len(listed) and all(not m.learner for v in alive for m in v.members)

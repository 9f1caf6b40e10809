"""Safety invariants, asserted just before every remediation action, also in production.

They are implemented independently of the decision code. A violation is a bug in this program: no action is taken, and
the run exits with code 1.

An *order* is the planned reboot or delete of one stuck machine. Each `_check_*` function yields the invariants that it
would violate, as `name (explanation)`.
"""

from collections.abc import Iterator
from datetime import datetime, timedelta

from guards.core.evidence import EtcdView, TalosAnswer, TalosAnswers, is_same_host
from guards.core.lease_state import Action, ActionState, LeaseState
from guards.core.model import Machine, Snapshot
from guards.core.poll import Poll
from guards.core.remediation.decide import RemediationOrder
from guards.parameters import BudgetScope, Remediate, Scope
from guards.shared.values import Ready

_MAX_EVIDENCE_AGE = timedelta(seconds=10)
"""How old the snapshot and the Talos responses may be when a reboot or delete is sent."""
_ACTION_LIMIT_PERIOD = timedelta(hours=24)
"""The period to which `maxRemediations` applies."""


class InvariantViolated(AssertionError):
    """Raised when an action would violate a safety invariant. The message names the invariants and the action."""


def assert_action_is_safe(order: RemediationOrder, poll: Poll, answers: TalosAnswers, lease_state: LeaseState) -> None:
    """Raise InvariantViolated if the planned reboot or delete (`order`) would break a safety invariant.

    The action must already be recorded in the Lease as intended.
    """
    violated = [
        *_check_cluster(order, poll, answers),
        *_check_recorded_actions(order, poll, lease_state),
        *_check_target_and_action(order, poll, answers),
    ]
    if violated:
        action = f"{order.step.action} of Machine {order.machine.name}"
        raise InvariantViolated(f"{action} would violate {'; '.join(violated)}")


def is_evidence_too_old(snapshot: Snapshot, answers: TalosAnswers, now: datetime, server_ahead: timedelta) -> bool:
    """Return whether the snapshot or the Talos responses are too old to show that the peers are available.

    The age is measured on both the pod's clock and the API server's, and the larger one counts. The pod's clock alone
    would miss time during which its host was frozen. `server_ahead` is how far the server's clock is ahead of the pod's
    now, and `snapshot.server_clock_offset` how far it was when the snapshot was taken.
    """
    oldest = min(snapshot.taken_at, answers.begun_at)
    age_on_the_pod = now - oldest
    age_on_the_server = (now + server_ahead) - (oldest + snapshot.server_clock_offset)
    return max(age_on_the_pod, age_on_the_server) > _MAX_EVIDENCE_AGE


def _check_cluster(order: RemediationOrder, poll: Poll, answers: TalosAnswers) -> Iterator[str]:
    """Yield the invariants that fail because the cluster cannot spare the machine."""
    machine = order.machine
    snapshot = poll.snapshot
    scopes = [scope for scope in Scope if poll.parameters.covers(scope)]
    if machine.scope is Scope.CONTROL_PLANE and poll.parameters.budget_scope is BudgetScope.SCOPE:
        scopes = [machine.scope]  # workers depend on the control plane, but not the reverse
    peers = [peer for peer in snapshot.machines if peer.scope in scopes and peer.uid != machine.uid]
    replicas = sum(pool.replicas for pool in snapshot.pools if pool.scope in scopes)

    are_peers_available = all(_is_confirmed_available(peer, answers) for peer in peers)
    if not are_peers_available or len(peers) != replicas - 1:
        yield "available-peers (another machine is missing, is not confirmed available, or does not answer)"
    if machine.scope is Scope.CONTROL_PLANE and not _have_quorum(peers, answers):
        yield "etcd-quorum (too few healthy etcd members would remain)"
    if order.step.action is Action.DELETE and _is_unsafe_to_delete(machine, snapshot):
        yield "etcd-quorum (the provider's hook would not remove its etcd member)"


def _check_recorded_actions(order: RemediationOrder, poll: Poll, lease_state: LeaseState) -> Iterator[str]:
    """Yield the invariants that the reboots and deletes in the Lease violate. They include the planned action."""
    planned = (order.machine.uid, order.step.action)
    counted_records = []
    for record in lease_state.remediations:
        if record.action is Action.REBOOT and record.state is ActionState.REFUSED:
            continue  # it has done nothing to the machine
        counted_records.append(record)

    recent = [
        record for record in counted_records if poll.snapshot.taken_at - record.recorded_at < _ACTION_LIMIT_PERIOD
    ]
    if len(recent) > poll.parameters.max_remediations:
        yield "action-limit (more actions than maxRemediations)"
    if sum((record.machine_uid, record.action) == planned for record in counted_records) != 1:
        yield "once-only (not exactly one action of this kind on this Machine)"

    intended = [
        (record.machine_uid, record.action)
        for record in lease_state.remediations
        if record.state is ActionState.INTENDED
    ]
    if intended != [planned]:
        yield "recorded-intent (no recorded intent, or more than this one)"


def _check_target_and_action(order: RemediationOrder, poll: Poll, answers: TalosAnswers) -> Iterator[str]:
    """Yield the invariants that fail because the order has the wrong machine, the wrong action or no evidence."""
    machine = order.machine
    if not _is_in_acting_scope(machine, poll):
        yield "acting-scope (outside the acting scope)"
    if not machine.uid or not machine.resource_version:
        yield "exact-object (no UID or resourceVersion for the preconditions)"
    if not _is_confirmed_down(machine, answers):
        yield "confirmed-down (it is not confirmed down)"
    if order.step.action is Action.DELETE and poll.parameters.remediate is Remediate.REBOOT:
        yield "allowed-action (remediate is reboot)"
    if _may_host_this_pod(machine, poll, answers):
        yield "own-node (the node this runs on)"
    if not order.evidence:
        yield "named-evidence (no evidence named)"


def _is_confirmed_available(machine: Machine, answers: TalosAnswers) -> bool:
    """Return whether both Cluster API and the machine's own Talos API show that it is up."""
    if machine.ready_status is not Ready.TRUE or machine.is_status_stale or machine.has_only_legacy_conditions:
        return False
    if machine.deleting_since is not None or machine.in_place_update_message:
        return False
    if machine.unmet_condition_messages or machine.orphan_reason:
        return False  # it fails one of `requiredConditions`, or belongs to no pool

    # A worker must also have been Ready for `minReadySeconds`.
    if machine.scope is not Scope.CONTROL_PLANE and machine.available_status is not Ready.TRUE:
        return False
    answer = answers.machines.get(machine.uid)
    return isinstance(answer, TalosAnswer) and answer.stage in ("booting", "running")


def _have_quorum(peers: list[Machine], answers: TalosAnswers) -> bool:
    """Return whether the peers keep etcd's quorum without the machine to remediate."""
    responses = [answers.etcd.get(peer.uid) for peer in peers if peer.scope is Scope.CONTROL_PLANE]
    views = [response for response in responses if isinstance(response, EtcdView)]
    if len(views) != len(responses):
        return False  # a peer has not answered
    if len(views) < 2:
        return False  # etcd needs three members to survive the loss of one

    # Every listed member has a vote, but only those that have responded count as alive.
    voter_ids = set()
    for view in views:
        for member in view.members:
            if member.is_learner:
                return False  # the membership is changing
            voter_ids.add(member.id)

    alive_ids = {view.member_id for view in views} & voter_ids
    if len(voter_ids - alive_ids) > 1:
        return False  # the machine to remediate explains only one silent member
    return 2 * len(alive_ids) > len(voter_ids)


def _is_unsafe_to_delete(machine: Machine, snapshot: Snapshot) -> bool:
    """Return whether the provider's pre-terminate hook is predicted not to remove the machine's etcd member safely."""
    for pool in snapshot.pools:
        for deletion in pool.deletions:
            if deletion.machine_name == machine.name and deletion.unsafe_reason:
                return True
    return False


def _is_in_acting_scope(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine belongs to a pool of this run's Cluster, and is neither paused nor deleting."""
    if machine.orphan_reason or machine.paused or machine.deleting_since:
        return False
    return poll.snapshot.cluster.uid == poll.run_state.cluster.cluster_uid  # another Cluster may have taken the name


def _is_confirmed_down(machine: Machine, answers: TalosAnswers) -> bool:
    """Return whether Cluster API currently reports the machine as not Ready, and Talos does not contradict it."""
    answer = answers.machines.get(machine.uid)
    if isinstance(answer, TalosAnswer) and answer.ready:
        return False  # Talos contradicts Cluster API
    if machine.is_status_stale or machine.has_only_legacy_conditions:
        return False
    return machine.ready_status is not Ready.TRUE and not machine.in_place_update_message


def _may_host_this_pod(machine: Machine, poll: Poll, answers: TalosAnswers) -> bool:
    pod_node = poll.parameters.node_name
    if not pod_node:
        return True  # the pod could be on any machine
    answer = answers.machines.get(machine.uid)
    if isinstance(answer, TalosAnswer) and is_same_host(pod_node, answer.hostname):
        return True
    return any(is_same_host(pod_node, name) for name in (machine.node_name, *machine.hostnames))

"""Find the removals that the gate allows but no controller has started, and diagnose why.

A permit triggers nothing: the controller must try its write again. After the gate has rejected that write many times,
the controller may be backing off for minutes, so an unused permit is normal for a while. An operator's override
(`gate open`) is treated like a permit here.

The first cause that fits is reported:

1. The controller itself reports an error or a failing health condition.
2. The provider does not want to remove the permitted machine.
3. The gate has probably rejected the controller before, and its back-off may not be over.
4. Nothing explains it, and `_UNKNOWN_CAUSE_AFTER` has passed.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import timedelta

from guards.core.advice.diagnoses.back_off import MAX_BACK_OFF, max_retry_delay
from guards.core.gate.conditions.wiping import marking_remedy
from guards.core.gate.machines.accounting import (
    count_worst_case_down,
    find_pool_able_to_use,
    gate_of,
    is_gate_open,
    usable_permits,
)
from guards.core.gate.machines.order import exclude_deleting, sort_by_deletion_order
from guards.core.gate.machines.removals import Loss, classify_loss
from guards.core.gate.plan import plan
from guards.core.model import Machine, Pool
from guards.core.permits import Permit
from guards.core.poll import Poll, is_ready, timestamp_age
from guards.core.verdict import Finding
from guards.core.wording import commands
from guards.parameters import Scope
from guards.shared.durations import format_duration
from guards.shared.messages.remedies import Purpose, Remedy, inspection_remedy, multi_command_remedy, safe_remedy

_UNKNOWN_CAUSE_AFTER = timedelta(minutes=2)  # until then, the provider may simply be waiting for a machine to boot
_EXPECTED_USE_TIME = timedelta(seconds=10)  # within this time, a controller that is not backing off uses a permit
_CONTROLLERS = {
    "MachineDeployment": ("cluster-api", "capi-controller-manager"),
    "KubeadmControlPlane": ("control-plane-kubeadm", "capi-kubeadm-control-plane-controller-manager"),
    "TalosControlPlane": ("control-plane-talos", "cacppt-controller-manager"),
}
"""The provider label and Deployment name of the controller, by kind of pool. The namespace depends on the installer."""


@dataclass(frozen=True, slots=True)
class _UnusedPermit:
    """A removal that a permit or an override allows, but that the pool's controller has not started."""

    pool: Pool
    permit: Permit
    allowed_for: timedelta  # how long ago the permit was granted, or the override was made


def unused_permit_findings(poll: Poll) -> Iterator[Finding]:
    """Yield why a controller has not yet used its permit or override, for each such case."""
    for unused in _permits_unused_for(poll, _EXPECTED_USE_TIME):
        if unused.pool.paused_object_names or poll.snapshot.cluster.paused:
            continue  # a pause is reported separately
        if finding := _diagnose(poll, unused):
            yield finding


def controller_may_retry(poll: Poll) -> bool:
    """Return whether a controller may still retry a machine removal that the gate rejected, once its back-off ends.

    The run must not time out before then. The longest possible back-off is assumed, because the configured `syncPeriod`
    may be wrong.
    """
    if _may_have_rejected_machine_set(poll):
        return True
    return any(unused.allowed_for < MAX_BACK_OFF for unused in _find_unused_permits(poll))


def passed_over_members(poll: Poll) -> Iterator[Machine]:
    """Yield the unavailable control-plane machines whose permit or override the provider has left unused for long.

    This can happen with a provider that updates in place: it starts with the oldest machine, even if the failed one has
    the `delete-machine` annotation.
    """
    permitted_uids = {unused.permit.uid for unused in _permits_unused_for(poll, _UNKNOWN_CAUSE_AFTER)}
    for machine in exclude_deleting(poll.snapshot.machines_in_scope(Scope.CONTROL_PLANE)):
        if machine.uid not in permitted_uids or machine.is_leaving_etcd:
            continue
        if classify_loss(poll, machine) <= Loss.DEGRADED:  # it is unavailable
            yield machine


def _permits_unused_for(poll: Poll, duration: timedelta) -> Iterator[_UnusedPermit]:
    """Yield the removals that have been allowed for at least this long.

    An expired permit is left out, so that nobody is advised to make the controller use it.
    """
    for unused in _find_unused_permits(poll):
        if unused.allowed_for >= duration and not unused.permit.has_expired(poll.snapshot.server_time):
            yield unused


def _find_unused_permits(poll: Poll) -> Iterator[_UnusedPermit]:
    """Yield the allowed removals that have not started. One without a timestamp counts from the start of the run."""
    run_age = poll.now - poll.run_state.started_at
    leaving_names = {machine.name for machine in poll.snapshot.machines if machine.is_leaving_etcd}
    for permit in usable_permits(poll):
        if permit.revoked_at is not None or permit.go_ahead_of or permit.name in leaving_names:
            continue
        if pool := find_pool_able_to_use(permit, poll.snapshot):
            allowed_for = timestamp_age(permit.granted_at, poll) if permit.granted_at else run_age
            yield _UnusedPermit(pool, permit, allowed_for)

    # An override for a whole pool allows its next removal without any permit.
    for pool_plan in plan(poll):
        if not is_gate_open(poll.snapshot, pool_plan.pool) or pool_plan.pool.is_exempt:
            continue
        if count_worst_case_down(poll, pool_plan.pool):
            continue  # a machine may be down already, so the controller is expected to wait
        overrides = gate_of(poll.snapshot).overrides
        override_ages = [timestamp_age(override.created_at, poll) for override in overrides if override.created_at]
        allowed_for = min(override_ages, default=run_age)
        yield _UnusedPermit(pool_plan.pool, pool_plan.removals[0].permit, allowed_for)


def _may_have_rejected_machine_set(poll: Poll) -> bool:
    """Return whether the admission policy may recently have stopped Cluster API from creating a new MachineSet.

    This happens if a pool's spec changes while the pool has a permit to remove a machine. The policy then rejects the
    new MachineSet until the permit is revoked.
    """
    for permit in gate_of(poll.snapshot).permits:
        if not permit.revoked_at or permit.go_ahead_of or timestamp_age(permit.revoked_at, poll) >= MAX_BACK_OFF:
            continue
        pool = find_pool_able_to_use(permit, poll.snapshot)
        if pool is None or not pool.machine_sets:
            continue
        # The rejection itself is not visible here. Its symptom is that no up-to-date MachineSet has replicas.
        if not any(machine_set.replicas and not machine_set.is_outdated for machine_set in pool.machine_sets):
            return True
    return False


def _diagnose(poll: Poll, unused: _UnusedPermit) -> Finding | None:
    """Return the most certain cause. None if none is known, and it is too soon to report that."""
    pool, permit = unused.pool, unused.permit
    machines = exclude_deleting(poll.snapshot.machines_in_pool(pool))
    queue = sort_by_deletion_order(poll.snapshot, pool, machines)
    machine = None
    if pool.scope is Scope.CONTROL_PLANE:  # a worker is named only for a health check, which follows no order
        machine = next((queued for queued in queue if queued.name == permit.name), None)

    if machine and machine.is_remediation_due and pool.gates_remediation and unused.allowed_for < _UNKNOWN_CAUSE_AFTER:
        return None  # that provider waits a minute between two attempts, whatever triggers it

    symptom = f"{permit} has an unused permit"
    retry = safe_remedy("make the controller retry now", commands.trigger_reconcile(poll, pool))

    if error := _reported_error(pool, machine):
        text = f'{symptom}, and the controller reports "{error}"'
        return Finding("unused-permit", text, subject=pool.reference, remedies=(retry,))

    tentative_remedies = []
    if machine:
        finding = _wrong_machine_finding(poll, pool, machine, queue, symptom)
        if finding:
            return finding
        tentative_remedies = _tentative_remedies(poll, unused, machine)

    limit = max_retry_delay(poll, pool)
    if _was_rejected(pool) and unused.allowed_for <= limit:
        text = f"{symptom}: the controller backs off after rejected writes, for up to {format_duration(limit)}"
        return Finding("back-off", text, subject=pool.reference, remedies=(retry, *tentative_remedies))
    if unused.allowed_for >= _UNKNOWN_CAUSE_AFTER:
        text = f"{symptom}, and the cause is unknown: the controller reports no error"
        log = inspection_remedy("read the controller's log", _controller_log_command(pool))
        return Finding("unused-permit", text, subject=pool.reference, remedies=(log, retry, *tentative_remedies))
    return None


def _reported_error(pool: Pool, machine: Machine | None) -> str:
    """Return the error or the failing health conditions that the pool's controller reports. Empty if there are none."""
    if pool.blocked_reason:
        return pool.blocked_reason
    # The machine to remove may itself make the conditions fail. A provider that knows the health of each etcd member
    # disregards the member that it removes.
    knows_member_health = pool.etcd_safe_to_remove_names is not None
    if machine is not None and knows_member_health and not is_ready(machine):
        return ""
    return "; ".join(pool.health_problems)


def _tentative_remedies(poll: Poll, unused: _UnusedPermit, machine: Machine) -> list[Remedy]:
    """Return what to try in case the provider has chosen another machine than the gate predicts."""
    pool = unused.pool
    if machine.has_delete_annotation:
        # The gate permits an annotated machine that has recovered, but an in-place update starts with the oldest one.
        may_be_ignored = is_ready(machine) and len(poll.snapshot.machines_in_pool(pool)) <= pool.replicas
        if may_be_ignored and unused.allowed_for >= _UNKNOWN_CAUSE_AFTER:
            text = f"if the provider updates in place, which ignores delete-machine, unmark {machine.name}"
            return [safe_remedy(text, commands.unmark_for_deletion(poll, machine.name))]
        return []

    # If failure domains are tied, the provider may try to remove the wrong Machine. The annotation decides.
    picks_by_domain = pool.backs_off and len(poll.snapshot.cluster.failure_domains) > 1
    if picks_by_domain and not is_gate_open(poll.snapshot, pool):
        text = f"if the provider prefers another failure domain, make {machine.name} go first"
        return [marking_remedy(poll, [machine], text, [commands.mark_for_deletion(poll, machine.name)])]
    return []


def _was_rejected(pool: Pool) -> bool:
    """Guess whether the gate has rejected an attempt by the pool's controller to remove a machine.

    Kubernetes keeps no record of rejections. The guess is yes if the controller has already acted on the new spec, for
    example by creating the new MachineSet.
    """
    if pool.scope is Scope.CONTROL_PLANE:
        are_outdated_machines_known = not pool.unknown_state_reasons
        return pool.backs_off and are_outdated_machines_known
    return any(not machine_set.is_outdated for machine_set in pool.machine_sets)


def _controller_log_command(pool: Pool) -> str:
    """Return the command that prints the log of the pool's controller, or lists the providers if that is unknown."""
    if pool.kind not in _CONTROLLERS:
        return commands.GET_PROVIDERS
    provider, name = _CONTROLLERS[pool.kind]
    namespace = f"$({commands.GET_PROVIDERS}={provider} -o jsonpath={{..metadata.namespace}})"
    return f"kubectl -n {namespace} logs deployment/{name} --since=20m"


def _wrong_machine_finding(
    poll: Poll, pool: Pool, machine: Machine, queue: Sequence[Machine], symptom: str
) -> Finding | None:
    """Return a finding if the provider does not ask to remove the permitted machine.

    `queue` lists the pool's machines in the order in which the provider removes them. `symptom` begins the message.

    For example, an operator has opened the gate for cp-2, but the provider keeps asking for cp-1. Most remedies change
    the provider's choice by adding or removing the `delete-machine` annotation.
    """
    provider_choice = queue[0]
    provider_keeps_it = not machine.outdated_reasons and len(queue) <= pool.replicas
    # If the gate is open for the whole pool, the provider may remove whichever machine it chooses.
    if machine is not provider_choice and not is_gate_open(poll.snapshot, pool):
        remedy = _wrong_order_remedy(poll, machine, provider_choice, provider_keeps_it=provider_keeps_it)
        text = f"{symptom}, because the provider removes {provider_choice.name} first"
        return Finding("delete-machine", text, subject=pool.reference, remedies=(remedy,))

    if machine.has_delete_annotation and provider_keeps_it:
        text = f"{symptom}: it is up to date, and an in-place update does not remove its delete-machine annotation"
        unmark = safe_remedy(f"unmark {machine.name}", commands.unmark_for_deletion(poll, machine.name))
        return Finding("delete-machine", text, subject=pool.reference, remedies=(unmark,))
    return None


def _wrong_order_remedy(poll: Poll, machine: Machine, provider_choice: Machine, *, provider_keeps_it: bool) -> Remedy:
    """Return how to make the gate and the provider agree on the next machine."""
    if provider_keeps_it:
        close = commands.cli(poll, "gate close")
        advice = f"{machine.name} is up to date, so close its override"
        return multi_command_remedy(advice, [close], Purpose.BRAKE)
    if provider_choice.has_delete_annotation:
        command = commands.unmark_for_deletion(poll, provider_choice.name)
        return safe_remedy(f"unmark {provider_choice.name}", command)
    mark = commands.mark_for_deletion(poll, machine.name)
    return marking_remedy(poll, [machine], f"make {machine.name} go first", [mark])

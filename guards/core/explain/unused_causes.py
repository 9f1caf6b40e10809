"""Diagnose why a controller has not used its permit. The first cause that fits is reported:

1. The controller itself reports an error or a failing health condition.
2. The provider does not want to remove the permitted machine.
3. The gate has probably rejected the controller before, and its back-off may not be over.
4. Nothing explains it, and `UNKNOWN_CAUSE_AFTER` has passed.
"""

from collections.abc import Iterator
from datetime import timedelta

from guards.core.explain.retries import max_retry_delay, uses_back_off
from guards.core.explain.unused import UNKNOWN_CAUSE_AFTER, UnusedPermit, permits_unused_for
from guards.core.explain.wrong_machine import failure_domain_remedies, ignored_mark_remedies, wrong_machine_finding
from guards.core.gate import commands
from guards.core.gate.machines.order import exclude_deleting, sort_by_deletion_order
from guards.core.model import Machine, Pool
from guards.core.permits import MACHINE
from guards.core.poll import Poll, is_ready
from guards.core.verdict import Finding
from guards.parameters import Scope
from guards.shared.durations import format_duration
from guards.shared.remedies import Remedy, inspection_remedy, safe_remedy

EXPECTED_USE_TIME = timedelta(seconds=10)
"""The time within which a controller that is not backing off uses a permit."""
_CONTROLLERS = {
    "MachineDeployment": ("cluster-api", "capi-controller-manager"),
    "KubeadmControlPlane": ("control-plane-kubeadm", "capi-kubeadm-control-plane-controller-manager"),
    "TalosControlPlane": ("control-plane-talos", "cacppt-controller-manager"),
}
"""The provider label and Deployment name of the controller, by kind of pool. The namespace depends on the installer."""


def unused_permit_findings(poll: Poll) -> Iterator[Finding]:
    """Yield why a controller has not yet used its permit or override, for each such case."""
    for unused in permits_unused_for(poll, EXPECTED_USE_TIME):
        if unused.pool.paused_object_names or poll.snapshot.cluster.paused:
            continue  # a pause is reported separately
        if finding := _diagnose(poll, unused):
            yield finding


def _diagnose(poll: Poll, unused: UnusedPermit) -> Finding | None:
    """Return the most certain cause. None if none is known, and it is too soon to report that."""
    pool, permit = unused.pool, unused.permit
    machines = exclude_deleting(poll.snapshot.machines_in_pool(pool))
    queue = sort_by_deletion_order(poll.snapshot, pool, machines)
    machine = None
    if permit.kind == MACHINE:  # a MachineSet's permit names no machine
        machine = next((queued for queued in queue if queued.name == permit.name), None)

    symptom = f"{permit} has an unused permit"
    retry = safe_remedy("make the controller retry now", commands.trigger_reconcile(poll, pool))

    if error := _reported_error(pool, machine):
        text = f'{symptom}, and the controller reports "{error}"'
        return Finding("unused-permit", text, subject=pool.reference, remedies=(retry,))
    if machine and (finding := wrong_machine_finding(poll, pool, machine, queue, symptom)):
        return finding

    tentative_remedies = _tentative_remedies(poll, unused, machine) if machine else []
    limit = max_retry_delay(poll, pool)
    if _was_rejected(pool) and unused.allowed_for <= limit:
        text = f"{symptom}: the controller backs off after rejected writes, for up to {format_duration(limit)}"
        return Finding("back-off", text, subject=pool.reference, remedies=(retry, *tentative_remedies))
    if unused.allowed_for >= UNKNOWN_CAUSE_AFTER:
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


def _tentative_remedies(poll: Poll, unused: UnusedPermit, machine: Machine) -> list[Remedy]:
    """Return what to try in case the provider has chosen another machine than the gate predicts."""
    remedies = list(failure_domain_remedies(poll, unused.pool, machine))
    if unused.allowed_for >= UNKNOWN_CAUSE_AFTER:
        remedies += ignored_mark_remedies(poll, unused.pool, machine)
    return remedies


def _was_rejected(pool: Pool) -> bool:
    """Guess whether the gate has rejected an attempt by the pool's controller to remove a machine.

    Kubernetes keeps no record of rejections. The guess is yes if the controller has already acted on the new spec, for
    example by creating the new MachineSet.
    """
    if pool.scope is Scope.CONTROL_PLANE:
        are_outdated_machines_known = not pool.unknown_state_reasons
        return uses_back_off(pool) and are_outdated_machines_known
    return any(not machine_set.is_outdated for machine_set in pool.machine_sets)


def _controller_log_command(pool: Pool) -> str:
    """Return the kubectl command that prints the log of the pool's controller.

    If that controller is not known, the command lists the Deployments of all Cluster API providers.
    """
    if pool.kind not in _CONTROLLERS:
        return commands.GET_PROVIDERS
    provider, name = _CONTROLLERS[pool.kind]
    namespace = f"$({commands.GET_PROVIDERS}={provider} -o jsonpath={{..metadata.namespace}})"
    return f"kubectl -n {namespace} logs deployment/{name} --since=20m"

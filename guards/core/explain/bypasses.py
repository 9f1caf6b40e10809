"""The last resort for a failed machine: bypass the gate with an override or a manual delete.

Both skip the checks and hooks and can lose data, so they are offered only if no run can be relied on.
"""

from collections.abc import Iterator

from guards.core.explain.assessment import MAX_ADVISED_MACHINES, Assessment, checks_pass
from guards.core.explain.failed_machines import FailedMachine, wipe_remedies
from guards.core.explain.new_machines import is_starting
from guards.core.findings import collect_remedies
from guards.core.gate import commands
from guards.core.gate.conditions.maintenance import find_maintenance_blockers
from guards.core.gate.conditions.repairs import find_scale_down_blockers
from guards.core.gate.machines.removals import Loss, classify_loss, holds_no_data
from guards.core.gate.plan import plan
from guards.core.gate.pool_plan import PoolGatePlan
from guards.core.model import Machine
from guards.core.poll import Poll, find_unavailable_machines
from guards.core.verdict import Finding
from guards.parameters import Scope
from guards.shared.remedies import Remedy


def bypass_remedies(poll: Poll, assessment: Assessment, *, risks_quorum: bool) -> list[Remedy]:
    """Return the overrides and manual deletes, for the failures that no offered run can be relied on to fix.

    `risks_quorum` means that another remedy already removes a control-plane machine by hand.
    """
    repair_poll = assessment.repair_poll
    failures = [failure for failure in assessment.failures if not holds_no_data(repair_poll, failure.machine)]
    if assessment.repair_runs or assessment.control_plane_runs:
        failures = _failures_needing_bypass(poll, assessment.repair_runs, failures)
        if not failures:
            return []
    if any(is_starting(repair_poll, machine) for machine in find_unavailable_machines(poll.snapshot)):
        return []  # once the new machine is up, a run may be able to do what needs a bypass now
    return _wipes_and_overrides(poll, failures, risks_quorum=risks_quorum)


def _failures_needing_bypass(
    poll: Poll, repair_runs: list[Remedy], failures: list[FailedMachine]
) -> list[FailedMachine]:
    """Return the failed machines with data that the offered runs may never get to remove.

    A run removes a machine with data only once the health checks pass. If its host is lost, a check such as "Ceph is
    healthy" may fail for ever, so the operator also needs a bypass.
    """
    if any(not run.is_last_resort for run in repair_runs):
        return []  # a run that loses no data is to be tried first
    if checks_pass(poll):
        return []
    # `Loss` is ordered. The values above DEGRADED stand for machines that are healthy, or may only be rebooting.
    return [failure for failure in failures if classify_loss(poll, failure.machine) <= Loss.DEGRADED]


def _wipes_and_overrides(poll: Poll, failures: list[FailedMachine], *, risks_quorum: bool) -> list[Remedy]:
    # Do not suggest wiping a worker while the control plane needs repair. Workers wait for the control plane anyway,
    # and may have the remaining copies of a control-plane machine's data.
    control_plane_failures = [failure for failure in failures if failure.pool.scope is Scope.CONTROL_PLANE]
    if control_plane_failures or risks_quorum:
        failures = control_plane_failures

    bypasses: list[Remedy] = []
    for failure in failures[:MAX_ADVISED_MACHINES]:
        bypasses += wipe_remedies(poll, failure)
    if not risks_quorum:
        bypasses += collect_remedies(_suggest_overrides(poll))
    return bypasses


def _suggest_overrides(poll: Poll) -> Iterator[Finding]:
    """Yield the override commands with which an operator can replace an unavailable machine without a run.

    They are the last resort if no run, not even a repair run, would permit its removal.
    """
    for pool_plan in plan(poll):
        machine = _first_to_override(poll, pool_plan)
        if machine is None:
            continue
        if pool_plan.blocking_finding and pool_plan.blocking_finding.rule in ("quorum", "override", "unknown"):
            continue  # an override would endanger etcd, exists already, or would rest on an unknown state
        text = f"replace {machine.name} without a run, which skips its checks and hooks and can lose its data"
        override = commands.override_remedy(poll, machine, text)
        yield Finding("override", "is unavailable", subject=f"Machine {machine.name}", remedies=(override,))


def _first_to_override(poll: Poll, pool_plan: PoolGatePlan) -> Machine | None:
    """Return the first unavailable machine that the controller would remove if the gate let it."""
    for removal in pool_plan.removals:
        if not removal.takes_only_unavailable:
            continue
        if find_scale_down_blockers(poll, pool_plan.pool, removal):
            continue  # the controller does not request this removal while those machines are down
        if find_maintenance_blockers(poll, pool_plan.pool, removal):
            continue  # a machine is under maintenance
        if removal.machines:
            return removal.machines[0]
    return None

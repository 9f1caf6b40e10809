"""Decide whether the backstop starts a run for a machine that a MachineHealthCheck wants deleted.

That run is a repair run which permits nothing else (`Parameters.serves_health_check`). It records no request, so it
ends no stop, acknowledges no failure, and leaves a rollout that the backstop may continue as it is.
"""

from dataclasses import dataclass

from guards.core.gate.conditions.health_checks import health_check_removal
from guards.core.gate.machines.health import due_machines
from guards.core.gate.plan import plan
from guards.core.lease_state import LeaseState
from guards.core.model import Machine
from guards.core.poll import Poll
from guards.core.request_record import RequestRecord, fingerprint
from guards.core.rollout.advance import build_first_poll
from guards.core.rollout.preflight import preflight
from guards.core.verdict import Decision
from guards.parameters import Scope
from guards.shared.naming import health_check_run_name
from guards.shared.runs import RunKind
from guards.subcommand_parameters import BackstopStarts


@dataclass(frozen=True, slots=True)
class HealthCheckRun:
    name: str
    machine: Machine  # the one that goes first


def choose_health_check_run(
    poll: Poll, record: RequestRecord, lease_state: LeaseState, starts: BackstopStarts
) -> HealthCheckRun | None:
    """Return the run to start, or None if none is needed or its preflight would refuse it.

    The name follows from the failure and the date. So a run that has failed or was ended is not repeated on that day.
    """
    snapshot = poll.snapshot
    if starts is BackstopStarts.NOTHING or not due_machines(snapshot):
        return None
    if snapshot.backup_restore_evidence or (
        lease_state.run_state and lease_state.run_state.cluster.backup_restore_evidence
    ):
        return None  # the Lease may lack a last copy that was recorded after the backup

    def first_poll(scope: Scope) -> Poll:
        any_name = health_check_run_name(snapshot.cluster.name, fingerprint())
        parameters = (
            poll.parameters.with_scope(scope).for_run(RunKind.REPAIR).model_copy(update={"workflow_name": any_name})
        )
        return build_first_poll(snapshot, lease_state, parameters, record)

    run_poll = first_poll(Scope.WORKERS)
    if any(health_check_removal(run_poll, pool) for pool in run_poll.snapshot.pools_in_scope(Scope.CONTROL_PLANE)):
        run_poll = first_poll(Scope.CONTROL_PLANE)
    machines = [machine for turn in plan(run_poll) for removal in turn.removals for machine in removal.machines]
    if not machines or preflight(run_poll, lease_state, newer_run=None, holder=None).decision is not Decision.ROLL:
        return None

    (machine,) = machines
    facts = fingerprint(machine.uid, str(machine.remediation_requested_at), f"{snapshot.server_time:%F}")
    name = health_check_run_name(snapshot.cluster.name, facts)
    was_deleted = lease_state.last_run is not None and lease_state.last_run.workflow_name == name
    return None if was_deleted else HealthCheckRun(name, machine)

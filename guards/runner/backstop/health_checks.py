"""Attend to a Cluster's MachineHealthChecks while it has no run: note what a later run must know, and start one."""

from contextlib import suppress

from guards.core.gate.machines.accounting import gate_of
from guards.core.gate.machines.health_checks import released_worker_uids
from guards.core.gate.replacements.records import rebuilt_keys_without_a_run
from guards.core.lease_state import LeaseState
from guards.core.poll import Poll
from guards.core.request_record import RequestRecord
from guards.core.requests.health_checks import choose_health_check_run
from guards.kube.access import ROLLOUT_PERMIT, WORKFLOW
from guards.kube.argo.triggered import build_run_workflow
from guards.kube.errors import Conflict
from guards.kube.lease.requests import replace_last_copies
from guards.kube.permits import with_status
from guards.kube.ports import ManagementCluster
from guards.shared.naming import BACKSTOP_SUBMITTER, SUBMITTED_BY
from guards.subcommand_parameters import BackstopParameters


def store_observations(api: ManagementCluster, poll: Poll, lease_state: LeaseState) -> None:
    """Store which machines may have a last copy, which copies are back, and which workers go with their pool."""
    gate = gate_of(poll.snapshot)
    if not poll.parameters.enforce or gate.not_found_message:
        return

    released, rebuilt = released_worker_uids(poll), gate.records.rebuilt_keys
    cluster = poll.snapshot.cluster  # after a move, it is initialized only once all its Machines have arrived
    if poll.snapshot.machine_health_checks and cluster.control_plane_initialized and not cluster.deleting:
        if poll.run_state.damage.last_copy_names != lease_state.last_copy_names:
            replace_last_copies(
                api, poll.parameters, lease_state.last_copy_names, poll.run_state.damage.last_copy_names
            )
        rebuilt = rebuilt_keys_without_a_run(poll)
    if (released, rebuilt) != (gate.records.released_uids, gate.records.rebuilt_keys):
        body = with_status(gate, {"released": sorted(released), "rebuilt": sorted(rebuilt)})
        with suppress(Conflict):  # a run has begun, or a person has edited the gate; the next pass looks again
            api.update_status(ROLLOUT_PERMIT, poll.snapshot.cluster.namespace, body)


def start_health_check_run(
    api: ManagementCluster, backstop: BackstopParameters, poll: Poll, record: RequestRecord, lease_state: LeaseState
) -> str:
    """Create the run that permits a health check's deletion, if one is due. Return its name, or ""."""
    run = choose_health_check_run(poll, record, lease_state, backstop.starts)
    if run is None:
        return ""

    cluster = poll.snapshot.cluster
    arguments = {"clusterName": cluster.name, "clusterNamespace": cluster.namespace}
    arguments |= {"scope": run.machine.scope.value, "repair": "true"}
    body = build_run_workflow({"name": run.name}, backstop.workflow_namespace, arguments, backstop.instance_id)
    body["metadata"]["annotations"][SUBMITTED_BY] = BACKSTOP_SUBMITTER
    try:
        api.create(WORKFLOW, backstop.workflow_namespace, body)
    except Conflict:  # it has had its run
        return ""
    return run.name

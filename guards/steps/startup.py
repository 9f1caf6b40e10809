"""How every polling step begins.

It logs a header, creates its poller, and checks its RBAC permissions, so that a missing one fails the step at its
start. It then takes the first snapshot, and reads what the run has saved before this pod started, from the Cluster's
Lease and from the run's Workflow.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from functools import partial

from guards.core.lease_state import LeaseState, has_run_ended
from guards.core.model import Snapshot
from guards.core.observations import WorkflowState
from guards.core.requests.limits import with_limits
from guards.core.verdict import Result
from guards.kube.access import CLUSTER, READ_VERBS, WORKFLOW, Kind
from guards.kube.api.permissions import (
    is_cluster_unlisted,
    missing_lease_permissions,
    missing_permissions,
    missing_permit_permissions,
    used_kinds,
)
from guards.kube.argo import suspensions
from guards.kube.argo.nodes import find_queue_nodes, nodes_by_id
from guards.kube.argo.rounds import read_rounds_state
from guards.kube.argo.run_status import stops_after_machine
from guards.kube.argo.shown import read_shown
from guards.kube.argo.shutdowns import is_unattended, was_attended
from guards.kube.argo.step_results import was_retried
from guards.kube.argo.suspensions import read_given_approvals
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.adapter import Adapter
from guards.kube.capi.observe import Observer
from guards.kube.errors import Forbidden, NotFound
from guards.kube.fields import get_str
from guards.kube.lease.lock import LeaseLock
from guards.kube.lease.requests import read_request_record
from guards.kube.ports import ManagementCluster
from guards.parameters import Parameters
from guards.probes.prober import Prober
from guards.runner.notifier import Notifier
from guards.runner.poller import Poller
from guards.runner.revocation import grants_permits, try_revoke
from guards.runner.session import LeaseSession
from guards.shared.messages.remedies import safe_remedy
from guards.steps.environment import Environment

UNLISTED_CLUSTER_MESSAGE = (
    "Cluster {} is not in the exported rollout.yaml, so it has no Lease: watch mode, no remediation, and no state "
    "is kept between pods or runs; next: add it to clusters in rollout.yaml, and repeat capi-rollout install"
)


def log_step_header(environment: Environment, parameters: Parameters, purpose: str) -> None:
    cluster = f"Cluster {parameters.cluster_namespace}/{parameters.cluster_name}"
    budget = f"budget {parameters.max_concurrent_unavailable} per {parameters.budget_scope}"
    header = f"{cluster}, scope {','.join(parameters.pools) or parameters.scope}, {budget}: {purpose}"
    environment.journal.log_new_lines(environment.clock.now(), header)


def new_poller(environment: Environment, parameters: Parameters) -> Poller:
    """Create the step's poller. With the gate, it also probes preconditions, and revokes permits in an outage."""
    observer = Observer(environment.cluster, environment.clock, parameters, environment.readings)
    if not parameters.enforce:
        return Poller(observer, environment.clock, environment.journal)

    probes = parameters.preconditions.probes
    poller = Poller(
        observer=observer,
        clock=environment.clock,
        journal=environment.journal,
        get_heartbeats=environment.heartbeats,
        get_host_boot=environment.clock.boot,
        workload_source=environment.workloads,
    )
    if probes:
        poller.prober = Prober(environment.cluster, parameters, probes, environment.tools)
    if environment.etcd:
        from guards.runner.etcd_reader import EtcdReader

        poller.etcd_reader = EtcdReader(environment.etcd, environment.clock, parameters)
    if grants_permits(parameters):
        poller.on_outage = partial(try_revoke, environment.cluster, environment.clock, parameters)
    return poller


def first_poll(environment: Environment, parameters: Parameters, poller: Poller) -> Snapshot:
    """Check the step's RBAC permissions, then poll the cluster and return the first snapshot.

    Permissions on infrastructure machines cannot be checked in advance, because their kinds are known only after
    polling. If one is missing, it is reported as a problem of the affected pool.
    """
    namespace = parameters.workflow_namespace
    if namespace:
        poller.call_with_retries(lambda: require_permissions(environment, [WORKFLOW], namespace, ["get"]))
    poller.call_with_retries(lambda: _raise_if_missing(_missing_reads(environment.cluster, parameters)))
    poller.call_with_retries(lambda: _raise_if_missing(missing_permit_permissions(environment.cluster, parameters)))
    return poller.poll()


def has_lease(environment: Environment, parameters: Parameters, poller: Poller, verbs: Iterable[str]) -> bool:
    """Return whether the run uses a Lease. Only Clusters that are listed in the config file have one.

    Raise Forbidden if the Cluster is listed but RBAC denies one of `verbs` on its Lease. The caller must first check
    that the Cluster exists.
    """
    missing = poller.call_with_retries(lambda: missing_lease_permissions(environment.cluster, parameters, verbs))
    if not missing:
        return True

    is_unlisted = poller.call_with_retries(lambda: is_cluster_unlisted(environment.cluster, parameters))
    if is_unlisted:
        message = UNLISTED_CLUSTER_MESSAGE.format(parameters.cluster_name)
        environment.journal.log_line(environment.clock.now(), message)
        return False
    raise _permission_error(missing)


def require_permissions(
    environment: Environment, kinds: Iterable[Kind], namespace: str, verbs: Iterable[str] = READ_VERBS
) -> None:
    _raise_if_missing(missing_permissions(environment.cluster, kinds, namespace, verbs))


def _missing_reads(cluster: ManagementCluster, parameters: Parameters) -> list[str]:
    """Return the RBAC read permissions that the step needs but lacks.

    Of the kinds of control-plane providers, only those that this Cluster uses are required.
    """
    adapters = registry.covered_adapters(parameters.control_plane_provider)
    namespace = parameters.cluster_namespace

    def missing_with(candidates: Sequence[Adapter]) -> list[str]:
        provider_kinds = candidates[0].kinds if candidates else ()
        return missing_permissions(cluster, used_kinds(parameters, provider_kinds), namespace)

    missing = missing_with(adapters)
    if missing and adapters:
        with suppress(Forbidden, NotFound):
            cluster_object = cluster.get(CLUSTER, namespace, parameters.cluster_name)
            actual_kind = get_str(cluster_object, "spec", "controlPlaneRef", "kind")
            if actual_kind != adapters[0].kind.name:
                return missing_with([adapter for adapter in adapters if adapter.kind.name == actual_kind])
    return missing


def _raise_if_missing(missing: list[str]) -> None:
    if missing:
        raise _permission_error(missing)


def _permission_error(missing: list[str]) -> Forbidden:
    apply_roles = safe_remedy("apply the Roles", "kubectl apply -k overlay/management/capi-rollout")
    return Forbidden("; ".join(missing)).advising(apply_roles)


def peek_lease(environment: Environment, parameters: Parameters, poller: Poller) -> tuple[LeaseState, str | None]:
    """Return the state stored in the Lease, and any other run that holds it, without acquiring the Lease."""
    return poller.call_with_retries(
        LeaseLock(environment.cluster, environment.clock, parameters).read_without_acquiring
    )


def read_stops(environment: Environment, parameters: Parameters, poller: Poller, state: WorkflowState) -> WorkflowState:
    """Return `state` with the stops in the Lease, where this run's request must be recorded by now."""
    if not grants_permits(parameters):
        return state
    record = poller.call_with_retries(lambda: read_request_record(environment.cluster, parameters))
    return with_limits(state, record, parameters)


def read_workflow_state(
    environment: Environment, parameters: Parameters, poller: Poller, *, uses_lease: bool = False
) -> WorkflowState:
    """Read this run's Argo Workflow, and return the approvals that operators have given and the state of its steps.

    An approval is recorded only as a resumed Suspend node in the Workflow's status. A pod cannot forge one, because
    pods have no permission to write that status.
    """
    if not grants_permits(parameters):
        return WorkflowState()

    namespace = parameters.workflow_namespace
    name = parameters.workflow_name
    workflow = poller.call_with_retries(lambda: environment.cluster.get(WORKFLOW, namespace, name))
    nodes = nodes_by_id(workflow)
    state = WorkflowState(
        granted_approval_ids=read_given_approvals(workflow),
        can_suspend=suspensions.can_suspend(workflow),
        is_stopping=stops_after_machine(workflow),
        is_unattended=is_unattended(workflow, parameters, environment.clock.now() + environment.clock.server_ahead()),
        was_attended=was_attended(workflow),
        shown=read_shown(workflow),
        holds_semaphore=bool(find_queue_nodes(nodes.values())),
        rounds_status=read_rounds_state(workflow, nodes),
    )
    return read_stops(environment, parameters, poller, state) if uses_lease else state


def stored_result(
    environment: Environment, parameters: Parameters, step: str, lease_state: LeaseState
) -> Result | None:
    """Return the result that an earlier pod of this step stored in the Lease before it died, or None."""
    last_run = lease_state.last_run
    if last_run is None or last_run.exit is None:
        return None
    if not has_run_ended(lease_state, parameters.workflow_uid):
        return None
    workflow = environment.cluster.get(WORKFLOW, parameters.workflow_namespace, parameters.workflow_name)
    is_automatic_retry = was_retried(workflow, step)  # false after a manual `argo retry`, which starts afresh
    return last_run.result if is_automatic_retry else None


def new_notifier(environment: Environment, session: LeaseSession) -> Notifier | None:
    if not environment.receiver:
        return None
    return Notifier(environment.clock, environment.journal, environment.receiver, session)

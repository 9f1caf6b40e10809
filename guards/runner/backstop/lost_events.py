"""Check the control planes of each namespace, and start the runs whose trigger event was lost.

Argo Events starts one run for each `metadata.generation` of a control plane, but misses a change that happens while it
is down. The run's name follows from the generation, so the backstop can tell that a run is missing, and cannot create
it twice.

The Clusters of rollout.yaml are assigned to the backstop's Argo steps, and `parameters.clusters` lists those of this
step. `start_missed_runs` lists the control planes, `_check_control_plane` looks for the run of each, and
`_act_on_decision` creates a missing one. The argument `cluster` is always the client of the management cluster, while
`generation.cluster` is the name of a workload cluster.
"""

from collections.abc import Iterator

from guards.core.requests.lost_events import ControlPlaneGeneration, RunNeed, StartDecision, decide_start
from guards.exits import Exit
from guards.kube.access import CLUSTER, TALOS_CONTROL_PLANE, WORKFLOW
from guards.kube.argo.triggered import build_triggered_run
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.served import request_first_served
from guards.kube.errors import Conflict, KubeError, Malformed, NotFound
from guards.kube.fields import get_int, get_label, get_list, get_str, is_deleting, require_str, spec_changed_at
from guards.kube.lease.lock import UnreadableLease
from guards.kube.lease.requests import read_request_record
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.parameters import Parameters
from guards.runner.backstop.reports import BackstopReport, error_report
from guards.shared.cli_hints import cli_hint
from guards.shared.naming import CLUSTER_LABEL
from guards.subcommand_parameters import NO_CONTROL_PLANES, BackstopParameters

_NO_SELECTOR = ""


def start_missed_runs(
    cluster: ManagementCluster, clock: Clock, parameters: BackstopParameters
) -> Iterator[BackstopReport]:
    """Start a run for each control plane whose latest change has none, and yield what was found or done."""
    if parameters.control_planes == (NO_CONTROL_PLANES,):
        return

    entries = list(parameters.control_planes)
    if not entries:
        entries = [f"{namespace}/{TALOS_CONTROL_PLANE}" for namespace in parameters.namespaces]
    for entry in entries:
        namespace, _, kind = entry.partition("/")
        yield from _check_namespace(cluster, clock, parameters, namespace, kind)


def _check_namespace(
    cluster: ManagementCluster, clock: Clock, parameters: BackstopParameters, namespace: str, kind: str
) -> Iterator[BackstopReport]:
    """Check all control planes of one kind in one namespace."""
    adapters = registry.adapters_for_kind(kind)
    if not adapters:
        problem = registry.unsupported_kind_message(kind)
        yield BackstopReport(f"{problem}; next: capi-rollout export, and sync", Exit.CONTRACT)
        return
    try:
        generations = request_first_served(
            adapters, lambda adapter: cluster.list(adapter.kind, namespace, _NO_SELECTOR, read_generation)
        )
    except KubeError as error:
        yield error_report(f"{kind}s in {namespace}", error)
        return

    if not generations:
        yield BackstopReport(f"no {kind} in namespace {namespace}")
    for generation in generations:
        if isinstance(generation, Malformed):
            yield error_report("unreadable", generation)
        elif _needs_checking(clock, parameters, generation):
            yield _check_control_plane(cluster, clock, parameters, generation)


def _needs_checking(clock: Clock, parameters: BackstopParameters, generation: ControlPlaneGeneration) -> bool:
    """Return whether the control plane belongs to this step, or would need a run if it had none."""
    if _is_assigned_to_this_step(parameters, generation):
        return True
    run_exists = False
    return decide_start(generation, run_exists, clock.now()).need is RunNeed.START


def _is_assigned_to_this_step(parameters: BackstopParameters, generation: ControlPlaneGeneration) -> bool:
    """Return whether this step is responsible for the control plane's Cluster.

    Other Clusters are checked only after a recent change, to save requests. They cannot be ignored, because a Cluster
    that rollout.yaml does not list is assigned to no step.
    """
    if not (parameters.clusters and generation.cluster_name):
        return True
    return f"{generation.namespace}/{generation.cluster_name}" in parameters.clusters


def _check_control_plane(
    cluster: ManagementCluster, clock: Clock, parameters: BackstopParameters, generation: ControlPlaneGeneration
) -> BackstopReport:
    """Start the run for this generation, unless it exists, is already recorded, or triggers are disabled."""
    name = f"{generation.namespace}/{generation.cluster_name}"
    if name in parameters.skip_clusters:
        return BackstopReport(f"{generation} has `trigger: false`")
    try:
        if name in parameters.clusters and _is_recorded(cluster, generation):
            return BackstopReport(f"{generation} needs no further run")
        run_exists = _run_exists(cluster, parameters.workflow_namespace, generation.workflow_name)
        decision = decide_start(generation, run_exists, clock.now())
        return _act_on_decision(cluster, parameters, generation, decision)
    except (KubeError, UnreadableLease) as error:
        return error_report(str(generation), error)


def _act_on_decision(
    cluster: ManagementCluster,
    parameters: BackstopParameters,
    generation: ControlPlaneGeneration,
    decision: StartDecision,
) -> BackstopReport:
    """Create the missing run if the decision calls for it, and return the report."""
    namespace = parameters.workflow_namespace
    summary = f"{generation} {decision.reason}"
    if decision.need is RunNeed.UNKNOWN:
        submit_command = cli_hint("submit", generation.cluster_name, generation.namespace)
        return BackstopReport(f"{summary}; next: {submit_command}", Exit.REFUSED)
    if decision.need is RunNeed.NOTHING:
        return BackstopReport(summary)

    values = {
        "clusterName": generation.cluster_name,
        "clusterNamespace": generation.namespace,
        "tcpGeneration": str(generation.generation),
    }
    try:
        workflow = build_triggered_run(generation.workflow_name, namespace, values, parameters.instance_id)
        cluster.create(WORKFLOW, namespace, workflow)
    except Conflict:
        return BackstopReport(f"{generation} already has run {generation.workflow_name}")
    return BackstopReport(f"{summary}: started {generation.workflow_name}", is_noteworthy=True)


def _run_exists(cluster: ManagementCluster, namespace: str, name: str) -> bool:
    try:
        cluster.get(WORKFLOW, namespace, name)
    except NotFound:
        return False
    return True


def _is_recorded(cluster: ManagementCluster, generation: ControlPlaneGeneration) -> bool:
    """Return whether the request record in the Cluster's Lease already covers this generation."""
    parameters = Parameters(cluster_name=generation.cluster_name, cluster_namespace=generation.namespace)
    record = read_request_record(cluster, parameters)
    return generation.is_recorded_in(record)


def read_generation(control_plane: Object) -> ControlPlaneGeneration | Malformed:
    """Parse a control plane's generation.

    A parse error is returned instead of raised, so that the caller can go on to the other control planes.
    """
    try:
        kind = require_str(control_plane, "kind")
        labelled = all(adapter.labelled for adapter in registry.adapters_for_kind(kind))
        generation = get_int(control_plane, "metadata", "generation")
        if not generation:
            raise Malformed(f"{kind} {get_str(control_plane, 'metadata', 'name')}: metadata.generation is {generation}")
        return ControlPlaneGeneration(
            namespace=require_str(control_plane, "metadata", "namespace"),
            name=require_str(control_plane, "metadata", "name"),
            uid=require_str(control_plane, "metadata", "uid"),
            generation=generation,
            cluster_name=_cluster_name(control_plane, from_label=labelled),
            is_deleting=is_deleting(control_plane),
            spec_changed_at=spec_changed_at(control_plane),
            kind=kind,
            uses_cluster_name_label=labelled,
        )
    except Malformed as error:
        return error


def _cluster_name(control_plane: Object, *, from_label: bool) -> str:
    """Return the name of the control plane's Cluster, or "". Some kinds have it in a label, others as their owner."""
    if from_label:
        return get_label(control_plane, CLUSTER_LABEL) or ""
    for owner in get_list(control_plane, "metadata", "ownerReferences"):
        if get_str(owner, "kind") == CLUSTER.name:
            return get_str(owner, "name")
    return ""

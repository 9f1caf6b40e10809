"""Check the control planes of each namespace, and start the runs whose trigger event was lost.

Argo Events starts one run for each `metadata.generation` of a control plane, but misses a change that happens while it
is down. The run's name follows from the generation, so the backstop can tell that a run is missing, and cannot create
it twice.
"""

from collections.abc import Iterator

from guards.core.requests.lost_events import ControlPlaneGeneration, Need, StartDecision, judge
from guards.exits import Exit
from guards.kube.access import CLUSTER, TALOS_CONTROL_PLANE, WORKFLOW
from guards.kube.argo.triggered import triggered_run
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.served import first_served
from guards.kube.errors import Conflict, KubeError, Malformed, NotFound
from guards.kube.fields import is_deleting, items, label, required, spec_changed_at, text, whole
from guards.kube.lease.lock import Unreadable
from guards.kube.lease.requests import read_record
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.parameters import NO_CONTROL_PLANES, BackstopParameters, Parameters
from guards.runner.backstop.reports import Report, failed
from guards.shared.cli_hints import cli_hint
from guards.shared.naming import CLUSTER_LABEL


def start_lost_runs(cluster: ManagementCluster, clock: Clock, parameters: BackstopParameters) -> Iterator[Report]:
    """Start a run for each control plane whose latest change has none, and yield what was found or done."""
    if parameters.control_planes == (NO_CONTROL_PLANES,):
        return

    talos_defaults = [f"{namespace}/{TALOS_CONTROL_PLANE}" for namespace in parameters.namespaces]
    for entry in parameters.control_planes or talos_defaults:
        namespace, _, kind = entry.partition("/")
        yield from _check_namespace(cluster, clock, parameters, namespace, kind)


def _check_namespace(
    cluster: ManagementCluster, clock: Clock, parameters: BackstopParameters, namespace: str, kind: str
) -> Iterator[Report]:
    """Check all control planes of one kind in one namespace."""
    adapters = registry.of_kind(kind)
    if not adapters:
        yield Report(f"{registry.unsupported(kind)}; next: capi-rollout export, and sync", Exit.CONTRACT)
        return
    try:
        generations = first_served(adapters, lambda adapter: cluster.list(adapter.kind, namespace, "", read_generation))
    except KubeError as error:
        yield failed(f"{kind}s in {namespace}", error)
        return

    if not generations:
        yield Report(f"no {kind} in namespace {namespace}")
    for generation in generations:
        if isinstance(generation, Malformed):
            yield failed("unreadable", generation)
        elif _needs_checking(clock, parameters, generation):
            yield _check_control_plane(cluster, clock, parameters, generation)


def _needs_checking(clock: Clock, parameters: BackstopParameters, generation: ControlPlaneGeneration) -> bool:
    """Return whether the control plane belongs to this step, or would need a run if it had none."""
    if _is_assigned_to_this_step(parameters, generation):
        return True
    run_exists = False
    return judge(generation, run_exists, clock.now()).need is Need.START


def _is_assigned_to_this_step(parameters: BackstopParameters, generation: ControlPlaneGeneration) -> bool:
    """Return whether this step is responsible for the control plane's Cluster.

    Other Clusters are checked only after a recent change, to save requests. They cannot be ignored, because a Cluster
    that rollout.yaml does not list is assigned to no step.
    """
    if not (parameters.clusters and generation.cluster):
        return True
    return f"{generation.namespace}/{generation.cluster}" in parameters.clusters


def _check_control_plane(
    cluster: ManagementCluster, clock: Clock, parameters: BackstopParameters, generation: ControlPlaneGeneration
) -> Report:
    """Start the run for this generation, unless it exists, is already recorded, or triggers are disabled."""
    name = f"{generation.namespace}/{generation.cluster}"
    if name in parameters.skip_clusters:
        return Report(f"{generation} has `trigger: false`")
    try:
        if name in parameters.clusters and _is_recorded(cluster, generation):
            return Report(f"{generation} needs no further run")
        run_exists = _run_exists(cluster, parameters.workflow_namespace, generation.run)
        decision = judge(generation, run_exists, clock.now())
        return _act_on_decision(cluster, parameters, generation, decision)
    except (KubeError, Unreadable) as error:
        return failed(str(generation), error)


def _act_on_decision(
    cluster: ManagementCluster,
    parameters: BackstopParameters,
    generation: ControlPlaneGeneration,
    decision: StartDecision,
) -> Report:
    """Create the missing run if the decision calls for it, and return the report."""
    namespace = parameters.workflow_namespace
    summary = f"{generation} {decision.why}"
    if decision.need is Need.UNKNOWN:
        return Report(f"{summary}; next: {cli_hint('submit', generation.cluster, generation.namespace)}", Exit.REFUSED)
    if decision.need is Need.NOTHING:
        return Report(summary)

    values = {
        "clusterName": generation.cluster,
        "clusterNamespace": generation.namespace,
        "tcpGeneration": str(generation.generation),
    }
    try:
        cluster.create(WORKFLOW, namespace, triggered_run(generation.run, namespace, values, parameters.instance_id))
    except Conflict:
        return Report(f"{generation} already has run {generation.run}")
    return Report(f"{summary}: started {generation.run}", is_news=True)


def _run_exists(cluster: ManagementCluster, namespace: str, name: str) -> bool:
    try:
        cluster.get(WORKFLOW, namespace, name)
    except NotFound:
        return False
    return True


def _is_recorded(cluster: ManagementCluster, generation: ControlPlaneGeneration) -> bool:
    """Return whether the request record in the Cluster's Lease already covers this generation."""
    record = read_record(cluster, Parameters(cluster_name=generation.cluster, cluster_namespace=generation.namespace))
    return generation.is_in(record)


def read_generation(item: Object) -> ControlPlaneGeneration | Malformed:
    """Parse a control plane's generation.

    A parse error is returned instead of raised, so that the caller can go on to the other control planes.
    """
    try:
        kind = required(item, "kind")
        labelled = all(adapter.labelled for adapter in registry.of_kind(kind))
        generation = whole(item, "metadata", "generation")
        if not generation:
            raise Malformed(f"{kind} {text(item, 'metadata', 'name')}: metadata.generation is {generation}")
        return ControlPlaneGeneration(
            namespace=required(item, "metadata", "namespace"),
            name=required(item, "metadata", "name"),
            uid=required(item, "metadata", "uid"),
            generation=generation,
            cluster=(label(item, CLUSTER_LABEL) or "") if labelled else _owning_cluster(item),
            deleting=is_deleting(item),
            changed_at=spec_changed_at(item),
            kind=kind,
            labelled=labelled,
        )
    except Malformed as error:
        return error


def _owning_cluster(item: Object) -> str:
    owners = items(item, "metadata", "ownerReferences")
    return next((text(owner, "name") for owner in owners if text(owner, "kind") == CLUSTER.name), "")

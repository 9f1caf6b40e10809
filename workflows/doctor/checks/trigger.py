"""Check that a commit starts a run: the objects of Argo Events are ready, and the last change has started its run.

The trigger has three parts. An EventSource watches the control planes, an EventBus carries its events, and a Sensor
creates a run for each new generation of a control plane. The run's name follows from that generation, so `doctor` can
look for it.
"""

from collections.abc import Iterator
from contextlib import suppress

from guards.core.requests.lost_events import ControlPlaneGeneration, RunNeed, decide_start
from guards.kube.access import LEASE, WORKFLOW, Kind
from guards.kube.capi.control_planes.adapter import Adapter
from guards.kube.errors import KubeError, Malformed, NotServed
from guards.kube.fields import get_label, get_list, get_str, get_time
from guards.kube.lease.annotations import parse_request_record
from guards.kube.ports import Object
from guards.parameters import Scope
from guards.runner.backstop.lost_events import read_generation
from guards.shared.messages.advised_runs import AdvisedRun
from guards.shared.messages.cli_hints import EVENT_BUSES
from guards.shared.naming import KEY_PREFIX, lease_name
from workflows.doctor.checks.installed import APPLY_MANAGEMENT_OVERLAY
from workflows.doctor.expected import trigger_objects
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import EVENT_BUS, POD, SENSOR
from workflows.doctor.rows import ResultRow, failure_row, good, warning_row
from workflows.holding.evidence import APPLY_HINT
from workflows.sensor import TRIGGER_NAME, runs_namespace

_EVENTS_DISABLED_MESSAGE = "events.enabled is false: no event starts a run"
MISSING_BUS_ADVICE = (
    f"kubectl get {EVENT_BUSES} -A  # then set events.eventBus: {{name: NAME, namespace: NAMESPACE}} in rollout.yaml"
)
_FOREIGN_SENSOR_ADVICE = (
    f"{APPLY_MANAGEMENT_OVERLAY}  # but if it belongs to another installation, use an EventBus in another namespace"
)


def check_trigger_objects(facts: DoctorFacts) -> Iterator[ResultRow]:
    site = facts.site
    if not site.events.enabled:
        yield good(_EVENTS_DISABLED_MESSAGE)
        return
    yield _check_object(facts, EVENT_BUS, site.events.event_bus.name)
    for kind, name in trigger_objects(site):
        yield _check_object(facts, kind, name)


def _check_object(facts: DoctorFacts, kind: Kind, name: str) -> ResultRow:
    """Check that one EventBus, Sensor or EventSource exists, belongs to this installation, and is ready."""
    site = facts.site
    namespace = site.trigger_namespace
    subject = f"{kind} {namespace}/{name}"
    applied = facts.get(kind, namespace, name)
    if applied is None:
        advice = APPLY_MANAGEMENT_OVERLAY
        if kind is EVENT_BUS and not site.events.event_bus.jetstream:
            advice = MISSING_BUS_ADVICE  # `export` generates an EventBus only with `jetstream`
        return failure_row(f"{subject} does not exist", advice)

    if kind is SENSOR:
        target_namespace = runs_namespace(applied)
        if target_namespace and target_namespace != site.argo.namespace:
            message = f"{subject} starts runs in {target_namespace}, not in {site.argo.namespace}"
            return failure_row(message, _FOREIGN_SENSOR_ADVICE)

    owner_label = f"{kind.name.lower()}-name"  # Argo Events sets `sensor-name`, for example
    pods = [pod for pod in facts.list_objects(POD, namespace) if get_label(pod, owner_label) == name]
    if reason := _why_not_ready(applied, pods, needs_pods=kind is not EVENT_BUS):
        return failure_row(f"{subject}: {reason}", f"kubectl -n {namespace} describe {kind.resource} {name}")
    return good(f"{subject} is ready")


def is_event_bus_missing(facts: DoctorFacts) -> bool:
    """Return whether the trigger needs an EventBus that does not exist, and that `export` does not generate."""
    site = facts.site
    bus = site.events.event_bus
    if not site.has_trigger or bus.jetstream:
        return False
    try:
        return facts.get(EVENT_BUS, site.trigger_namespace, bus.name) is None
    except KubeError:  # the check `argo-events` reports a missing Argo Events
        return False


def _why_not_ready(applied: Object, pods: list[Object], *, needs_pods: bool) -> str | None:
    """Return why an Argo Events object or its pods are not ready, or None. An external EventBus may have no pods."""
    hint = "is the Argo Events controller running?"
    conditions = get_list(applied, "status", "conditions")
    if not conditions:
        return f"status is not True; {hint}"
    for condition in conditions:
        if get_str(condition, "status") != "True":
            reason = get_str(condition, "message") or get_str(condition, "reason")
            detail = f": {reason}" if reason else ""
            return f"{get_str(condition, 'type')} is not True{detail}; {hint}"

    if needs_pods and not pods:
        return "it has no pod"
    for pod in pods:
        if not _is_ready(pod):
            return f"its pod {get_str(pod, 'metadata', 'name')} is not Ready"
    return None


def _is_ready(pod: Object) -> bool:
    for condition in get_list(pod, "status", "conditions"):
        if get_str(condition, "type") == "Ready" and get_str(condition, "status") == "True":
            return True
    return False


def check_last_event(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Check that each control plane's latest change started a run. Finished runs are kept for a week."""
    site = facts.site
    if not site.events.enabled:
        yield good(_EVENTS_DISABLED_MESSAGE)
        return

    runs = {get_str(run, "metadata", "name"): run for run in facts.list_objects(WORKFLOW, site.argo.namespace)}
    configured_clusters = {(cluster.namespace, cluster.name) for cluster in site.clusters}
    if not facts.adapters:
        yield good("not needed: no cluster has a supported control plane")

    yield from _report_unwatched(facts)
    for namespace in site.namespaces:
        for control_plane in _control_planes(facts, namespace):
            generation = read_generation(control_plane)
            if isinstance(generation, Malformed):
                yield warning_row(str(generation))
            elif generation.cluster_name in site.untriggered_in(namespace):
                yield good(f"not needed: cluster {namespace}/{generation.cluster_name} has trigger: false")
            elif (namespace, generation.cluster_name) in configured_clusters:
                yield _check_generation(facts, generation, runs.get(generation.workflow_name))


def _report_unwatched(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Warn of each cluster that names no provider, and has one whose changes the trigger does not watch."""
    for cluster in facts.site.clusters:
        adapter = facts.adapter_of(cluster)
        if cluster.trigger and adapter and not _is_watched(facts, adapter, cluster.namespace):
            message = f"Argo Events does not watch its {adapter.kind}, so only the backstop or you start its runs"
            fix = f"set controlPlaneProvider: {adapter.provider} {APPLY_HINT}"
            yield warning_row(message, fix).for_cluster(f"{cluster.namespace}/{cluster.name}")


def _is_watched(facts: DoctorFacts, adapter: Adapter, namespace: str) -> bool:
    """Return whether the trigger watches the adapter's kind, at an API version that its provider still serves."""
    for watched in facts.site.watched_adapters_in(namespace):
        if watched.kind.name == adapter.kind.name:
            with suppress(NotServed):
                facts.list_objects(watched.kind, namespace)
                return True
    return False


def _control_planes(facts: DoctorFacts, namespace: str) -> Iterator[Object]:
    adapters = filter(None, map(facts.adapter_of, facts.site.clusters_in(namespace)))
    # Two adapters may read the same kind at different API versions.
    kinds = {adapter.kind.name: adapter.kind for adapter in adapters if _is_watched(facts, adapter, namespace)}
    for kind in kinds.values():
        yield from facts.list_objects(kind, namespace)


def _check_generation(facts: DoctorFacts, generation: ControlPlaneGeneration, run: Object | None) -> ResultRow:
    """Check that this generation has had a run, or explain why it has none."""
    decision = decide_start(generation, has_run=run is not None, now=facts.now)
    if run is not None:
        return good(f"{generation} started {generation.workflow_name}, {get_str(run, 'metadata', 'creationTimestamp')}")

    lease = facts.get(LEASE, generation.namespace, lease_name(generation.cluster_name))
    if lease and generation.is_recorded_in(parse_request_record(lease)):
        return good(f"{generation} needs no further run")

    submit = str(AdvisedRun(generation.cluster_name, generation.namespace))
    message = f"{generation} {decision.reason}"
    if decision.need is not RunNeed.START:
        return warning_row(message, submit)

    # The change should have started a run. It is no failure if the Sensor came later, or if another run covered it.
    sensor = facts.get(SENSOR, facts.site.trigger_namespace, TRIGGER_NAME)
    if sensor is None:
        return warning_row(f"{message}, because the Sensor is not installed")
    if _was_created_after(sensor, generation):
        return warning_row(f"{generation} is older than the Sensor; the next change will test the trigger")
    for other_run in facts.list_objects(WORKFLOW, facts.site.argo.namespace):
        if _covers_control_plane(other_run, generation) and _was_created_after(other_run, generation):
            return warning_row(f"{generation}: its event was lost, but a run was started manually")
    return failure_row(f"{message}: its event was lost", submit)


def _was_created_after(resource: Object | None, generation: ControlPlaneGeneration) -> bool:
    """Return whether the resource was created after the control plane's change. False if either time is unknown."""
    created_at = get_time(resource or {}, "metadata", "creationTimestamp")
    if created_at is None or generation.spec_changed_at is None:
        return False
    return created_at > generation.spec_changed_at


def _covers_control_plane(run: Object, generation: ControlPlaneGeneration) -> bool:
    return (
        get_label(run, f"{KEY_PREFIX}cluster") == generation.cluster_name
        and get_label(run, f"{KEY_PREFIX}namespace") == generation.namespace
        and get_label(run, f"{KEY_PREFIX}scope") != Scope.WORKERS
    )

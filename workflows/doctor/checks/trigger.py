"""Check that the objects of Argo Events, through which a commit starts a run, are ready.

The trigger has three parts. An EventSource watches the control planes, an EventBus carries its events, and a Sensor
creates a run for each new generation of a control plane.
"""

from collections.abc import Iterator

from guards.kube.access import Kind
from guards.kube.errors import KubeError
from guards.kube.fields import get_label, get_list, get_str
from guards.kube.ports import Object
from guards.shared.resources import EVENT_BUSES
from workflows.doctor.checks.installed import APPLY_MANAGEMENT_OVERLAY
from workflows.doctor.expected import trigger_objects
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import EVENT_BUS, POD, SENSOR
from workflows.doctor.rows import ResultRow, failure_row, good
from workflows.sensor import runs_namespace

EVENTS_DISABLED_MESSAGE = "events.enabled is false: no event starts a run"
MISSING_BUS_ADVICE = (
    f"kubectl get {EVENT_BUSES} -A  # then set events.eventBus: {{name: NAME, namespace: NAMESPACE}} in rollout.yaml"
)
FOREIGN_SENSOR_ADVICE = (
    f"{APPLY_MANAGEMENT_OVERLAY}  # but if it belongs to another installation, use an EventBus in another namespace"
)


def check_trigger_objects(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Check that the EventBus, each Sensor and each EventSource exist and are ready."""
    site = facts.site
    if not site.events.enabled:
        yield good(EVENTS_DISABLED_MESSAGE)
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
            return failure_row(message, FOREIGN_SENSOR_ADVICE)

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
    conditions = get_list(pod, "status", "conditions")
    return any(
        get_str(condition, "type") == "Ready" and get_str(condition, "status") == "True" for condition in conditions
    )

"""Check that a commit starts a run: the objects of Argo Events are ready, and the last change triggered one.

The trigger has three parts. An EventSource watches the control planes, an EventBus carries its events, and a Sensor
creates a run for each new generation of a control plane. The run's name follows from that generation, so `doctor` can
look for it.
"""

from collections.abc import Iterator

from guards.core.requests.lost_events import ControlPlaneGeneration, Need, judge
from guards.kube.access import LEASE, WORKFLOW, Kind
from guards.kube.errors import KubeError, Malformed
from guards.kube.fields import instant, items, label, text
from guards.kube.lease.annotations import request_record_of
from guards.kube.ports import Object
from guards.parameters import Scope
from guards.runner.backstop.lost_events import read_generation
from guards.shared.cli_hints import cli_hint
from guards.shared.naming import MARK, lease_name
from guards.shared.resources import EVENT_BUSES
from workflows.doctor.checks.installed import GRANT
from workflows.doctor.expected import trigger_parts
from workflows.doctor.facts import Facts
from workflows.doctor.kinds import EVENT_BUS, POD, SENSOR
from workflows.doctor.rows import Row, bad, good, unknown
from workflows.sensor import NAME as TRIGGER_NAME
from workflows.sensor import runs_namespace

BY_HAND = "events.enabled is false: no event starts a run"
NAME_THE_BUS = (
    f"kubectl get {EVENT_BUSES} -A  # then set events.eventBus: {{name: NAME, namespace: NAMESPACE}} in rollout.yaml"
)
OWN_BUS = f"{GRANT}  # but if it belongs to another installation, use an EventBus in another namespace"


def parts(facts: Facts) -> Iterator[Row]:
    """Check that the EventBus, each Sensor and each EventSource exist and are ready."""
    site = facts.site
    if not site.events.enabled:
        yield good(BY_HAND)
        return
    yield _check_object(facts, EVENT_BUS, site.events.event_bus.name)
    for kind, name in trigger_parts(site):
        yield _check_object(facts, kind, name)


def _check_object(facts: Facts, kind: Kind, name: str) -> Row:
    """Check that one EventBus, Sensor or EventSource exists, belongs to this installation, and is ready."""
    site = facts.site
    namespace = site.trigger_namespace
    subject = f"{kind} {namespace}/{name}"
    applied = facts.get(kind, namespace, name)
    if applied is None:
        is_exported = kind is not EVENT_BUS or site.events.event_bus.jetstream
        return bad(f"{subject} does not exist", GRANT if is_exported else NAME_THE_BUS)
    if kind is SENSOR and runs_namespace(applied) not in ("", site.argo.namespace):
        return bad(f"{subject} starts runs in {runs_namespace(applied)}, not in {site.argo.namespace}", OWN_BUS)

    pods = [pod for pod in facts.all(POD, namespace) if label(pod, f"{kind.name.lower()}-name") == name]
    if reason := _why_not_ready(applied, pods, needs_pods=kind is not EVENT_BUS):
        return bad(f"{subject}: {reason}", f"kubectl -n {namespace} describe {kind.resource} {name}")
    return good(f"{subject} is ready")


def lacks_its_bus(facts: Facts) -> bool:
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
    conditions = items(applied, "status", "conditions")
    if not conditions:
        return f"status is not True; {hint}"
    for condition in conditions:
        if text(condition, "status") != "True":
            reason = text(condition, "message") or text(condition, "reason")
            detail = f": {reason}" if reason else ""
            return f"{text(condition, 'type')} is not True{detail}; {hint}"

    if needs_pods and not pods:
        return "it has no pod"
    for pod in pods:
        if not _is_ready(pod):
            return f"its pod {text(pod, 'metadata', 'name')} is not Ready"
    return None


def _is_ready(pod: Object) -> bool:
    conditions = items(pod, "status", "conditions")
    return any(text(condition, "type") == "Ready" and text(condition, "status") == "True" for condition in conditions)


def last_event(facts: Facts) -> Iterator[Row]:
    """Check that each control plane's latest change started a run. Finished runs are kept for a week."""
    site = facts.site
    if not site.events.enabled:
        yield good(BY_HAND)
        return

    runs = {text(run, "metadata", "name"): run for run in facts.all(WORKFLOW, site.argo.namespace)}
    configured_clusters = {(cluster.namespace, cluster.name) for cluster in site.clusters}
    if not facts.adapters:
        yield good("not needed: no cluster has a supported control plane")

    for namespace in site.namespaces:
        for control_plane in _control_planes(facts, namespace):
            generation = read_generation(control_plane)
            if isinstance(generation, Malformed):
                yield unknown(str(generation))
            elif generation.cluster in site.untriggered_in(namespace):
                yield good(f"not needed: cluster {namespace}/{generation.cluster} has trigger: false")
            elif (namespace, generation.cluster) in configured_clusters:
                yield _check_generation(facts, generation, runs.get(generation.run))


def _control_planes(facts: Facts, namespace: str) -> Iterator[Object]:
    # Two adapters may read the same kind at different API versions.
    kinds = {adapter.kind.name: adapter.kind for adapter in facts.site.adapters_in(namespace)}
    for kind in kinds.values():
        yield from facts.all(kind, namespace)


def _check_generation(facts: Facts, generation: ControlPlaneGeneration, run: Object | None) -> Row:
    """Check that this generation has had a run, or explain why it has none."""
    decision = judge(generation, run is not None, facts.now)
    if run is not None:
        return good(f"{generation} started {generation.run}, {text(run, 'metadata', 'creationTimestamp')}")

    lease = facts.get(LEASE, generation.namespace, lease_name(generation.cluster))
    if lease and generation.is_in(request_record_of(lease)):
        return good(f"{generation} needs no further run")

    submit = cli_hint("submit", generation.cluster, generation.namespace)
    message = f"{generation} {decision.why}"
    if decision.need is not Need.START:
        return unknown(message, submit)

    # The change should have started a run. It is no failure if the Sensor came later, or if another run covered it.
    sensor = facts.get(SENSOR, facts.site.trigger_namespace, TRIGGER_NAME)
    if _was_created_after(sensor, generation):
        return unknown(f"{generation} is older than the Sensor; the next change will test the trigger")
    runs = facts.all(WORKFLOW, facts.site.argo.namespace)
    if any(_was_created_after(run, generation) for run in runs if _covers_control_plane(run, generation)):
        return unknown(f"{generation}: its event was lost, but a run was started manually")
    return bad(f"{message}: its event was lost", submit)


def _was_created_after(resource: Object | None, generation: ControlPlaneGeneration) -> bool:
    """Return whether the resource was created after the control plane's change. False if either time is unknown."""
    created_at = instant(resource or {}, "metadata", "creationTimestamp")
    return created_at is not None and generation.changed_at is not None and created_at > generation.changed_at


def _covers_control_plane(run: Object, generation: ControlPlaneGeneration) -> bool:
    """Return whether the run includes this control plane."""
    return (
        label(run, f"{MARK}cluster") == generation.cluster
        and label(run, f"{MARK}namespace") == generation.namespace
        and label(run, f"{MARK}scope") != Scope.WORKERS
    )

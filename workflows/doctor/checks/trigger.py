"""Checks that a commit starts a run: the EventBus, Sensor and EventSource are ready, and the last
change triggered one.
"""

from collections.abc import Iterator

from guards.core.requests.lost_events import ControlPlaneGeneration, Need, judge
from guards.kube.access import LEASE, WORKFLOW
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
from workflows.doctor.collect import trigger_parts
from workflows.doctor.facts import Facts
from workflows.doctor.kinds import EVENT_BUS, POD, SENSOR
from workflows.doctor.rows import Row, bad, good, unknown
from workflows.sensor import NAME as TRIGGER
from workflows.sensor import runs_namespace

BY_HAND = "events.enabled is false: no event starts a run"
NAME_THE_BUS = (
    f"kubectl get {EVENT_BUSES} -A  # then set events.eventBus: {{name: NAME, namespace: NAMESPACE}} in rollout.yaml"
)
OWN_BUS = f"{GRANT}  # but if it belongs to another installation, use an EventBus in another namespace"


def parts(facts: Facts) -> Iterator[Row]:
    site = facts.site
    if not site.events.enabled:
        yield good(BY_HAND)
        return
    namespace = site.trigger_namespace
    for kind, name in ((EVENT_BUS, site.events.event_bus.name), *trigger_parts(site)):
        what = f"{kind} {namespace}/{name}"
        found = facts.get(kind, namespace, name)
        if found is None:
            is_exported = kind is not EVENT_BUS or site.events.event_bus.jetstream
            yield bad(f"{what} does not exist", GRANT if is_exported else NAME_THE_BUS)
        elif kind is SENSOR and runs_namespace(found) not in ("", site.argo.namespace):
            yield bad(f"{what} starts runs in {runs_namespace(found)}, not in {site.argo.namespace}", OWN_BUS)
        elif why := _not_alive(found, _pods(facts, f"{kind.name.lower()}-name", name), has_pods=kind is not EVENT_BUS):
            look = f"kubectl -n {namespace} describe {kind.resource} {name}"
            yield bad(f"{what}: {why}", look)
        else:
            yield good(f"{what} is ready")


def lacks_its_bus(facts: Facts) -> bool:
    """Return whether the trigger needs an EventBus that is neither exported nor there."""
    site, bus = facts.site, facts.site.events.event_bus
    if not site.has_trigger or bus.jetstream:
        return False
    try:
        return facts.get(EVENT_BUS, site.trigger_namespace, bus.name) is None
    except KubeError:  # the check `argo-events` reports a missing Argo Events
        return False


def _pods(facts: Facts, key: str, name: str) -> list[Object]:
    return [pod for pod in facts.all(POD, facts.site.trigger_namespace) if label(pod, key) == name]


def _not_alive(part: Object, pods: list[Object], *, has_pods: bool) -> str | None:
    """Return why an Argo Events object or its pods are not ready, or None. An external EventBus may have no pods."""
    conditions = items(part, "status", "conditions")
    odd = [each for each in conditions if text(each, "status") != "True"]
    if odd or not conditions:
        kind, why = (text(odd[0], "type"), text(odd[0], "message") or text(odd[0], "reason")) if odd else ("status", "")
        return f"{kind} is not True{why and f': {why}'}; is the Argo Events controller running?"
    if has_pods and not pods:
        return "it has no pod"
    waiting = [text(pod, "metadata", "name") for pod in pods if not _ready(pod)]
    return f"its pod {waiting[0]} is not Ready" if waiting else None


def _ready(pod: Object) -> bool:
    conditions = items(pod, "status", "conditions")
    return any(text(each, "type") == "Ready" and text(each, "status") == "True" for each in conditions)


def last_event(facts: Facts) -> Iterator[Row]:
    """Check that each control plane's latest change started a run. Finished runs are kept for a week."""
    site = facts.site
    if not site.events.enabled:
        yield good(BY_HAND)
        return
    runs = {text(each, "metadata", "name"): each for each in facts.all(WORKFLOW, site.argo.namespace)}
    names = {(cluster.namespace, cluster.name) for cluster in site.clusters}
    if not facts.adapters:
        yield good("not needed: no cluster has a supported control plane")
    for namespace in site.namespaces:
        kinds = {adapter.kind.name: adapter.kind for adapter in site.adapters_in(namespace)}
        for generation in (read_generation(item) for kind in kinds.values() for item in facts.all(kind, namespace)):
            if isinstance(generation, Malformed):
                yield unknown(str(generation))
            elif generation.cluster in site.untriggered_in(namespace):
                yield good(f"not needed: cluster {namespace}/{generation.cluster} has trigger: false")
            elif (namespace, generation.cluster) in names:
                yield _heard(facts, generation, runs.get(generation.run))


def _heard(facts: Facts, generation: ControlPlaneGeneration, run: Object | None) -> Row:
    decision = judge(generation, run is not None, facts.now)
    if run is not None:
        return good(f"{generation} started {generation.run}, {text(run, 'metadata', 'creationTimestamp')}")
    lease = facts.get(LEASE, generation.namespace, lease_name(generation.cluster))
    if lease and generation.is_in(request_record_of(lease)):
        return good(f"{generation} needs no further run")
    submit = cli_hint("submit", generation.cluster, generation.namespace)
    seen = f"{generation} {decision.why}"
    if decision.need is not Need.START:
        return unknown(seen, submit)
    namespace = facts.site.argo.namespace
    if _is_newer(facts.get(SENSOR, facts.site.trigger_namespace, TRIGGER), generation):
        return unknown(f"{generation} is older than the Sensor; the next change will test the trigger")
    if any(_is_newer(run, generation) for run in facts.all(WORKFLOW, namespace) if _covers(run, generation)):
        return unknown(f"{generation}: its event was lost, but a run was started manually")
    return bad(f"{seen}: its event was lost", submit)


def _is_newer(found: Object | None, generation: ControlPlaneGeneration) -> bool:
    made = instant(found or {}, "metadata", "creationTimestamp")
    return made is not None and generation.changed_at is not None and made > generation.changed_at


def _covers(run: Object, generation: ControlPlaneGeneration) -> bool:
    cluster, namespace, scope = (label(run, f"{MARK}{key}") for key in ("cluster", "namespace", "scope"))
    return (cluster, namespace) == (generation.cluster, generation.namespace) and scope != Scope.WORKERS

"""Check that the last change of each control plane triggered a run.

A Sensor creates a run for each new generation of a control plane. The run's name follows from that generation, so
`doctor` can look for it.
"""

from collections.abc import Iterator

from guards.core.requests.lost_events import ControlPlaneGeneration, RunNeed, decide_start
from guards.kube.access import LEASE, WORKFLOW
from guards.kube.errors import Malformed
from guards.kube.fields import get_label, get_str, get_time
from guards.kube.lease.parsing import parse_request_record
from guards.kube.ports import Object
from guards.parameters import Scope
from guards.runner.backstop.generations import read_generation
from guards.shared.cli_hints import cli_hint
from guards.shared.naming import KEY_PREFIX, lease_name
from workflows.doctor.checks.trigger import EVENTS_DISABLED_MESSAGE
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import SENSOR
from workflows.doctor.rows import ResultRow, failure_row, good, warning_row
from workflows.sensor import TRIGGER_NAME


def check_last_event(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Check that each control plane's latest change started a run. Finished runs are kept for a week."""
    site = facts.site
    if not site.events.enabled:
        yield good(EVENTS_DISABLED_MESSAGE)
        return

    runs = {get_str(run, "metadata", "name"): run for run in facts.list_objects(WORKFLOW, site.argo.namespace)}
    configured_clusters = {(cluster.namespace, cluster.name) for cluster in site.clusters}
    if not facts.adapters:
        yield good("not needed: no cluster has a supported control plane")

    for namespace in site.namespaces:
        for control_plane in _control_planes(facts, namespace):
            generation = read_generation(control_plane)
            if isinstance(generation, Malformed):
                yield warning_row(str(generation))
            elif generation.cluster_name in site.untriggered_in(namespace):
                yield good(f"not needed: cluster {namespace}/{generation.cluster_name} has trigger: false")
            elif (namespace, generation.cluster_name) in configured_clusters:
                yield _check_generation(facts, generation, runs.get(generation.workflow_name))


def _control_planes(facts: DoctorFacts, namespace: str) -> Iterator[Object]:
    # Two adapters may read the same kind at different API versions.
    kinds = {adapter.kind.name: adapter.kind for adapter in facts.site.adapters_in(namespace)}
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

    submit = cli_hint("submit", generation.cluster_name, generation.namespace)
    message = f"{generation} {decision.reason}"
    if decision.need is not RunNeed.START:
        return warning_row(message, submit)

    # The change should have started a run. It is no failure if the Sensor came later, or if another run covered it.
    sensor = facts.get(SENSOR, facts.site.trigger_namespace, TRIGGER_NAME)
    if _was_created_after(sensor, generation):
        return warning_row(f"{generation} is older than the Sensor; the next change will test the trigger")
    runs = facts.list_objects(WORKFLOW, facts.site.argo.namespace)
    covering_runs = (other for other in runs if _covers_control_plane(other, generation))
    if any(_was_created_after(other, generation) for other in covering_runs):
        return warning_row(f"{generation}: its event was lost, but a run was started manually")
    return failure_row(f"{message}: its event was lost", submit)


def _was_created_after(resource: Object | None, generation: ControlPlaneGeneration) -> bool:
    """Return whether the resource was created after the control plane's change. False if either time is unknown."""
    created_at = get_time(resource or {}, "metadata", "creationTimestamp")
    if created_at is None or generation.spec_changed_at is None:
        return False
    return created_at > generation.spec_changed_at


def _covers_control_plane(run: Object, generation: ControlPlaneGeneration) -> bool:
    """Return whether the run includes this control plane."""
    return (
        get_label(run, f"{KEY_PREFIX}cluster") == generation.cluster_name
        and get_label(run, f"{KEY_PREFIX}namespace") == generation.namespace
        and get_label(run, f"{KEY_PREFIX}scope") != Scope.WORKERS
    )

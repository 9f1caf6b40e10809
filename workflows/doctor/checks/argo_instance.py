"""Check that everything which starts runs carries the configured instance ID.

An Argo controller ignores the Workflows that are labelled with another ID than its own.
"""

from collections.abc import Iterator
from typing import NamedTuple

from guards.kube.access import WORKFLOW_TEMPLATE_KIND
from guards.kube.fields import describe_object, get_dict, get_label, get_list
from guards.kube.ports import Object
from guards.shared.naming import INSTANCE_LABEL, WORKFLOW_TEMPLATE
from workflows.doctor.checks.argo import EXPORT_COMMAND, describe_instance
from workflows.doctor.checks.installed import APPLY_MANAGEMENT_OVERLAY
from workflows.doctor.expected import trigger_objects
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import CRON_WORKFLOW, SENSOR
from workflows.doctor.rows import ResultRow, failure_row, good
from workflows.manifests.metadata import BACKSTOP_NAME
from workflows.submission.workflow import APPLY_COMMAND


class _WorkflowSource(NamedTuple):
    """An applied object from which Workflows are started."""

    owner: Object
    manifest: Object
    """The manifest that carries the instance ID: the owner itself, or the Workflow inside a Sensor's trigger."""
    apply_command: str


def check_instance_labels(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Check that the applied WorkflowTemplate, Sensors and CronWorkflow carry the configured Argo instance ID."""
    configured = facts.site.argo.instance_id
    configured_text = describe_instance(configured, "argo.instanceID")
    sources = list(_find_workflow_sources(facts))
    mismatches = []
    for source in sources:
        applied = get_label(source.manifest, INSTANCE_LABEL)
        if applied != configured:
            applied_text = describe_instance(applied, "instance ID")
            message = f"{describe_object(source.owner)} has {applied_text}, rollout.yaml {configured_text}"
            mismatches.append(failure_row(message, f"{EXPORT_COMMAND} && {source.apply_command}"))

    yield from dict.fromkeys(mismatches)  # the triggers of one Sensor give the same row
    if sources and not mismatches:
        yield good(configured_text)


def _find_workflow_sources(facts: DoctorFacts) -> Iterator[_WorkflowSource]:
    """Yield the applied WorkflowTemplate, each trigger of a Sensor, and the backstop's CronWorkflow."""
    site = facts.site
    if template := facts.get(WORKFLOW_TEMPLATE_KIND, site.argo.namespace, WORKFLOW_TEMPLATE):
        yield _WorkflowSource(owner=template, manifest=template, apply_command=APPLY_COMMAND)

    if site.events.enabled:
        sensor_names = [name for kind, name in trigger_objects(site) if kind is SENSOR]
        for name in sensor_names:
            sensor = facts.get(SENSOR, site.trigger_namespace, name) or {}
            for trigger in get_list(sensor, "spec", "triggers"):
                yield _WorkflowSource(
                    owner=sensor,
                    manifest=get_dict(trigger, "template", "k8s", "source", "resource"),
                    apply_command=APPLY_MANAGEMENT_OVERLAY,
                )

    if site.backstop and (cron := facts.get(CRON_WORKFLOW, site.argo.namespace, BACKSTOP_NAME)):
        yield _WorkflowSource(owner=cron, manifest=cron, apply_command=APPLY_MANAGEMENT_OVERLAY)

"""Read from a run's Workflow who has started it, and with which arguments.

The Lease records both. The backstop uses them to decide whether it may continue an interrupted rollout, and to give the
new run the same arguments.
"""

from guards.core.request_record import Origin, Submission
from guards.kube.fields import annotation, at, created, items, label, required, text
from guards.kube.ports import Object
from guards.parameters import ASKED, OF_ONE_RUN
from guards.shared.naming import BY_A_WORKFLOW, BY_THE_BACKSTOP, ENTRYPOINT, SUBMITTED_BY, WORKFLOW_TEMPLATE

_MANUAL_LABELS = ("workflows.argoproj.io/resubmitted-from-workflow", "workflows.argoproj.io/creator")
"""The labels that Argo adds when a person submits or resubmits a Workflow."""
_REPEATABLE = frozenset(knob.name for knob in ASKED if knob.name not in OF_ONE_RUN)
"""The parameters that carry over to a run which continues this one."""


def submission_of(workflow: Object, generation: str) -> Submission:
    """Return how the run was submitted. `generation` is its parameter `tcpGeneration`. Raises Malformed."""
    arguments = {}
    for row in items(workflow, "spec", "arguments", "parameters"):
        if text(row, "name") in _REPEATABLE and text(row, "value"):
            arguments[text(row, "name")] = text(row, "value")
    return Submission(
        name=required(workflow, "metadata", "name"),
        uid=required(workflow, "metadata", "uid"),
        origin=origin_of(workflow, generation),
        created_at=created(workflow),
        arguments=arguments,
    )


def origin_of(workflow: Object, generation: str) -> Origin:
    """Return who has started the run.

    The Sensors of earlier releases mark no run, so a triggered run is one with a generation and no sign of a person.
    """
    submitter = annotation(workflow, SUBMITTED_BY) or ""
    # Resubmit copies the annotations and the arguments, but generates the name.
    is_by_hand = text(workflow, "metadata", "generateName") or any(label(workflow, key) for key in _MANUAL_LABELS)
    if not is_by_hand:
        if submitter == BY_THE_BACKSTOP:
            return Origin.BACKSTOP
        if submitter.startswith(BY_A_WORKFLOW):
            return Origin.OWN_WORKFLOW
        if generation and not submitter:
            return Origin.TRIGGER
    return Origin.OWN_WORKFLOW if _has_other_steps(workflow) else Origin.PERSON


def _has_other_steps(workflow: Object) -> bool:
    """Return whether a plain run of the WorkflowTemplate would do something else than this Workflow."""
    if at(workflow, "spec", "templates"):
        return True
    if text(workflow, "spec", "entrypoint") not in ("", ENTRYPOINT):
        return True
    return text(workflow, "spec", "workflowTemplateRef", "name") not in ("", WORKFLOW_TEMPLATE)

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
_INHERITED_PARAMETERS = frozenset(parameter.name for parameter in ASKED if parameter.name not in OF_ONE_RUN)
"""The parameters that carry over to a run which continues this one."""


def submission_of(workflow: Object, generation: str) -> Submission:
    """Return how the run was submitted. `generation` is its parameter `tcpGeneration`. Raises Malformed."""
    arguments = {}
    for argument in items(workflow, "spec", "arguments", "parameters"):
        if text(argument, "name") in _INHERITED_PARAMETERS and text(argument, "value"):
            arguments[text(argument, "name")] = text(argument, "value")
    return Submission(
        name=required(workflow, "metadata", "name"),
        uid=required(workflow, "metadata", "uid"),
        origin=origin_of(workflow, generation),
        created_at=created(workflow),
        arguments=arguments,
    )


def origin_of(workflow: Object, generation: str) -> Origin:
    """Return who has started the run. `generation` is its parameter `tcpGeneration`.

    The Sensors of earlier releases do not annotate the runs that they create. A run therefore counts as triggered
    if it has a generation, and nothing shows that a person submitted it.
    """
    submitter = annotation(workflow, SUBMITTED_BY) or ""

    # Argo's Resubmit copies the annotations and arguments of the original run, so those alone would make a person's
    # copy look automatic. The copy can be recognized by its generated name or by Argo's labels.
    is_manual = text(workflow, "metadata", "generateName") or any(label(workflow, key) for key in _MANUAL_LABELS)
    if not is_manual:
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

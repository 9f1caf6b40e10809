"""Read from a run's Workflow who has started it, and with which arguments.

The Lease records both for the *backstop*, a periodic job that starts missing runs. The backstop uses them to decide
whether it may continue an interrupted rollout, and to give the new run the same arguments.
"""

from guards.core.request_record import Origin, Submission
from guards.kube.fields import creation_time, get_annotation, get_field, get_label, get_list, get_str, require_str
from guards.kube.ports import Object
from guards.parameters import PER_RUN_PARAMETERS, USER_PARAMETER_SPECS
from guards.shared.naming import (
    BACKSTOP_SUBMITTER,
    ENTRYPOINT,
    SUBMITTED_BY,
    WORKFLOW_SUBMITTER_PREFIX,
    WORKFLOW_TEMPLATE,
)

_MANUAL_LABELS = ("workflows.argoproj.io/resubmitted-from-workflow", "workflows.argoproj.io/creator")
"""The labels that Argo adds when a person submits or resubmits a Workflow."""
_INHERITED_PARAMETERS = frozenset(
    parameter.name for parameter in USER_PARAMETER_SPECS if parameter.name not in PER_RUN_PARAMETERS
)
"""The parameters that carry over to a run which continues this one."""


def read_submission(workflow: Object, generation: str) -> Submission:
    """Return how the run was submitted. `generation` is its parameter `tcpGeneration`. Raises Malformed."""
    arguments = {}
    for argument in get_list(workflow, "spec", "arguments", "parameters"):
        name = get_str(argument, "name")
        if name not in _INHERITED_PARAMETERS:
            continue
        if value := get_str(argument, "value"):
            arguments[name] = value

    return Submission(
        name=require_str(workflow, "metadata", "name"),
        uid=require_str(workflow, "metadata", "uid"),
        origin=read_origin(workflow, generation),
        created_at=creation_time(workflow),
        arguments=arguments,
    )


def read_origin(workflow: Object, generation: str) -> Origin:
    """Return who has started the run. `generation` is its parameter `tcpGeneration`.

    The Sensors of earlier releases do not annotate the runs that they create. A run therefore counts as triggered
    if it has a generation, and nothing shows that a person submitted it.
    """
    submitter = get_annotation(workflow, SUBMITTED_BY) or ""

    # Argo's Resubmit copies the annotations and arguments of the original run, so those alone would make a person's
    # copy look automatic. The copy can be recognized by its generated name or by Argo's labels.
    if not _was_submitted_manually(workflow):
        if submitter == BACKSTOP_SUBMITTER:
            return Origin.BACKSTOP
        if submitter.startswith(WORKFLOW_SUBMITTER_PREFIX):
            return Origin.OWN_WORKFLOW
        if generation and not submitter:
            return Origin.TRIGGER
    return Origin.OWN_WORKFLOW if _has_other_steps(workflow) else Origin.PERSON


def _was_submitted_manually(workflow: Object) -> bool:
    if get_str(workflow, "metadata", "generateName"):
        return True
    return any(get_label(workflow, key) for key in _MANUAL_LABELS)


def _has_other_steps(workflow: Object) -> bool:
    """Return whether the Workflow has its own templates, another entrypoint or another WorkflowTemplate."""
    if get_field(workflow, "spec", "templates"):
        return True
    if get_str(workflow, "spec", "entrypoint") not in ("", ENTRYPOINT):
        return True
    return get_str(workflow, "spec", "workflowTemplateRef", "name") not in ("", WORKFLOW_TEMPLATE)

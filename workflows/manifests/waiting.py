"""The Argo steps that make a run wait, such as for an approval, and then restart its rollout.

The supervisor, which is the step that grants the permits, asks for a wait through its outputs.
"""

from guards.shared import suspension
from guards.shared.semaphore import ENFORCED_OUTPUT
from guards.shared.suspension import (
    APPROVAL_TEMPLATE,
    CONTINUE_STEP,
    INDEFINITE,
    KEY_OUTPUT,
    REASON_OUTPUT,
    RELEASED_OUTPUT,
    SUSPEND_OUTPUT,
    TITLE_OUTPUT,
    WAIT_STEP,
    WAITING_TEMPLATE,
)
from workflows.manifests.expressions import (
    expression_outputs,
    expression_tag,
    forward_inputs,
    required_inputs,
    step_output,
)
from workflows.manifests.isolated import Step, Steps, Suspend
from workflows.manifests.steps import (
    INITIAL_PROGRESS,
    build_step_template,
    file_output,
    summary_output,
    timeline_output,
)
from workflows.manifests.template_fields import input_tag
from workflows.site import Site

RESTARTED_INPUT = "again"
"""The input that is true if a scope's template restarts after a wait, such as for an approval."""
DECISION_OUTPUT = "decision"
"""The output that tells the Workflow whether to continue the rollout. The value `roll` means yes."""


def build_wait_template(site: Site) -> Steps:
    """Return the Argo template for a run that is waiting, for example for an approval.

    It runs two steps in parallel: a pod that monitors the cluster, and a Suspend step that a person resumes to approve.

    If the approval is no longer needed, the pod sets a global output that changes the Suspend step's `duration` to
    zero. It cannot resume that step directly, because pods may not modify the Workflow. The output must equal
    this wait's `id`, the Argo ID of the step that asked for it, so that the release of one wait does not end the next.
    """
    release_output = file_output(RELEASED_OUTPUT, default="")
    release_output.global_name = RELEASED_OUTPUT
    watch = build_step_template(
        site,
        WAIT_STEP,
        file_output(DECISION_OUTPUT, default="unknown"),
        release_output,
        summary_output(),
        timeline_output(),
        runs_checks=True,
        **INITIAL_PROGRESS,
    )
    approval = Suspend(
        name=APPROVAL_TEMPLATE,
        inputs=required_inputs(REASON_OUTPUT, KEY_OUTPUT, "run", "id"),
        duration=expression_tag(f"workflow.outputs?.parameters?.{RELEASED_OUTPUT} == inputs.parameters.id ? '0s' : ''"),
    )

    with (
        Steps(
            name=WAITING_TEMPLATE,
            inputs=required_inputs(*suspension.SUSPENSION_OUTPUTS, "id"),
            outputs=expression_outputs(decision=step_output("watch", DECISION_OUTPUT)),
            title=input_tag(TITLE_OUTPUT),
        ) as wait,
        wait.parallel(),
    ):
        Step(name="watch", template=watch)
        Step(
            name=APPROVAL_TEMPLATE,
            template=approval,
            arguments=forward_inputs(REASON_OUTPUT, KEY_OUTPUT, "id") | {"run": "{{workflow.uid}}"},
            when=f"'{input_tag(SUSPEND_OUTPUT)}' == '{INDEFINITE}'",
        )
    return wait


def add_wait_and_restart(waiting: Steps, supervision_step: str, scope_template: str) -> None:
    """Add a step that waits if the supervisor has asked for it, and a step that then calls `scope_template` again."""
    request = {key: expression_tag(step_output(supervision_step, key)) for key in suspension.SUSPENSION_OUTPUTS}
    Step(
        name=WAIT_STEP,
        template=waiting,
        arguments=request | {"id": f"{{{{steps.{supervision_step}.id}}}}"},
        when=expression_tag(f"({step_output(supervision_step, SUSPEND_OUTPUT)}) != ''"),
    )

    wait_decision = step_output(WAIT_STEP, DECISION_OUTPUT)
    Step(
        name=CONTINUE_STEP,
        template=scope_template,
        arguments=forward_inputs(ENFORCED_OUTPUT) | {RESTARTED_INPUT: "true"},
        when=expression_tag(f"steps.{WAIT_STEP}.status == 'Succeeded' && ({wait_decision}) == 'roll'"),
    )

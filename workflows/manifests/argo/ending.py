"""The Argo templates that end a run: the step `not-terminated`, the `afterRollout` hooks, and the report.

The hooks must also run after a failure or `argo stop`, so the Workflow's exit handler would be their natural place. But
the exit handler's message becomes the message of the run, and a handler with several steps always fails with "child
failed", which hides the cause. The Workflow's exit handler is therefore the single pod `report`. The hooks are the exit
handler of an empty step, `ended`, which Argo also runs after `argo stop`.
"""

from hera.workflows import models

from guards.shared.argo.hooks import CALL_PARAMETER, Phase
from guards.shared.argo.step_names import CONCLUDE_STEP, ENDING_TEMPLATE, HOOKS_ENDED_STEP, NOT_TERMINATED_STEP
from workflows.manifests.argo.expressions import CONTINUE_ON_FAILURE, expression_tag, step_output
from workflows.manifests.argo.isolated import Script, Step, Steps, Suspend
from workflows.manifests.argo.metrics import METRIC_OUTPUTS, METRICS
from workflows.manifests.argo.steps import (
    as_global_output,
    build_step_template,
    file_output,
    summary_output,
    timeline_artifact,
    timeline_output,
)
from workflows.site import Site

FINISH = "finish"  # the template that runs the afterRollout hooks
_CUT_SHORT = "cut-short"  # the lifecycle hook, and its template, that runs `finish` if the entrypoint ends early


def last_step_template(site: Site) -> Suspend | Steps:
    """Return the template of the entrypoint's last step.

    `argo terminate` skips the exit handler, and a shutdown fails every Suspend node. Without this step, a run that was
    terminated in mid-rollout or during its `afterRollout` hooks would be Succeeded.
    """
    not_terminated = Suspend(name=NOT_TERMINATED_STEP, duration="1s")
    if not site.hooks_in(Phase.AFTER_ROLLOUT):
        return not_terminated

    ended = Suspend(name="ended", duration="0s")
    finish = _build_finish_template(site)
    exit_hook = {"exit": models.LifecycleHook(template=finish.name)}

    # Constructing this template adds it to the open Hera context. `lifecycle_hooks` refers to it by name.
    with Steps(name=_CUT_SHORT):
        Step(name="ended", template=ended, hooks=exit_hook, continue_on=CONTINUE_ON_FAILURE)

    with Steps(name=ENDING_TEMPLATE) as ending:
        Step(name=NOT_TERMINATED_STEP, template=not_terminated)
        Step(name="ended", template=ended, hooks=exit_hook, continue_on=CONTINUE_ON_FAILURE)
        # Test again, because the run may have been terminated during the hooks.
        Step(name=HOOKS_ENDED_STEP, template=not_terminated)
    return ending


def report_template(site: Site) -> Script:
    """Return the Workflow's exit handler. If this pod fails, Argo shows its message as the message of the run."""
    metric_outputs = [file_output(name, default="0") for name in METRIC_OUTPUTS]
    artifacts = [timeline_artifact()] if site.argo.artifacts else []
    return build_step_template(
        site,
        "report",
        as_global_output(summary_output()),  # shows the result of a successful run, for which Argo sets no message
        timeline_output(),
        *metric_outputs,
        *artifacts,
        is_retried=False,
        metrics=METRICS,
    )


def lifecycle_hooks(site: Site) -> dict[str, models.LifecycleHook]:
    """Return the Workflow's lifecycle hooks.

    After `argo stop`, or after a step that the user has added fails, the entrypoint ends before it reaches the
    `afterRollout` hooks. The lifecycle hook `cut-short` then runs them, unless the step `conclude` finds that they
    have run already. An ordinary step cannot do this, because Argo fails every step that follows a stopped pod
    until that pod has exited.
    """
    hooks = {"exit": models.LifecycleHook(template="report")}
    if site.hooks_in(Phase.AFTER_ROLLOUT):
        has_failed = "workflow.status in ['Failed', 'Error']"
        hooks[_CUT_SHORT] = models.LifecycleHook(template=_CUT_SHORT, expression=has_failed)
    return hooks


def _build_finish_template(site: Site) -> Steps:
    """Return the template in which `conclude` names the `afterRollout` hooks that are due, and Argo runs them."""
    conclude = build_step_template(site, CONCLUDE_STEP, file_output(CALL_PARAMETER, default=""), notifies=False)
    due_hooks = step_output(CONCLUDE_STEP, CALL_PARAMETER)
    with Steps(name=FINISH) as finish:  # without a title: Argo knows an exit handler by its display name
        Step(name=CONCLUDE_STEP, template=conclude, continue_on=CONTINUE_ON_FAILURE)
        Step(
            name=Phase.AFTER_ROLLOUT.template,
            template=Phase.AFTER_ROLLOUT.template,
            arguments={CALL_PARAMETER: expression_tag(due_hooks)},
            when=expression_tag(f"({due_hooks}) != ''"),
            continue_on=CONTINUE_ON_FAILURE,
        )
    return finish

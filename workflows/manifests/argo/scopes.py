"""The Argo templates that check the cluster, and roll out the control plane or the workers.

With the gate, one step (the supervisor) grants the permits to remove machines. In parallel, a group of steps for
each machine (a round) runs its hooks and displays its progress in the Argo UI. Further steps make the run wait, such
as for an approval or for the `maxConcurrentClusters` semaphore.

For the workers of a site with approvals, the templates call each other like this:

    roll-workers
      supervise-workers  named queue-workers if it holds the semaphore
        preflight        checks the cluster again after a wait
        workers          the supervisor, which grants the permits, and ends early to ask for a wait
        rounds           in parallel with the supervisor: each machine's hooks
      waiting            only if the supervisor has asked for a wait, through its outputs
      roll-workers       starts over after the wait

`build_scope_templates` builds only as much of this tree as the site needs:

- If no cluster is gated, the supervisor alone.
- If a run can neither queue for the semaphore nor wait, `supervise-workers` without its preflight.
- Otherwise `roll-workers`. It has its last two steps only if a run can wait (`site.suspends`).

So there are two kinds of condition here. A Python `if` decides at export which steps exist. A `when` is evaluated by
Argo during a run, because clusters in both modes share the templates: the input `ENFORCED_OUTPUT` is 0 in watch mode.

A repeated preflight or a wait can find that the rollout must not go on. Each template passes that up to its caller in
the output `decision`.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from hera.workflows import models

from guards.parameters import SCOPES
from guards.shared.argo import step_names
from guards.shared.argo.hooks import CALL_PARAMETER
from guards.shared.argo.stages import ROUNDS_TEMPLATE
from guards.shared.argo.step_names import (
    APPROVAL_TEMPLATE,
    CONTINUE_STEP,
    ENFORCED_OUTPUT,
    INDEFINITE,
    KEY_OUTPUT,
    QUEUE_TEMPLATE,
    REASON_OUTPUT,
    RELEASED_OUTPUT,
    SEMAPHORE_CONFIG_MAP,
    SEMAPHORE_KEY,
    SUSPEND_OUTPUT,
    TITLE_OUTPUT,
    WAIT_STEP,
    WAITING_TEMPLATE,
)
from workflows.manifests.argo.expressions import (
    all_of,
    expression_outputs,
    expression_tag,
    forward_inputs,
    input_tag,
    required_inputs,
    step_output,
)
from workflows.manifests.argo.isolated import Script, Step, Steps, Suspend
from workflows.manifests.argo.rounds import build_rounds_template
from workflows.manifests.argo.steps import (
    INITIAL_PROGRESS,
    as_global_output,
    build_step_template,
    file_output,
    summary_output,
    timeline_output,
)
from workflows.site import Site

RESTARTED_INPUT = "again"
"""The input that is true if a scope's template restarts after a wait, such as for an approval."""
DECISION_OUTPUT = "decision"
"""The output that tells the Workflow whether to continue the rollout. The value `roll` means yes."""


@dataclass(frozen=True)
class SharedTemplates:
    """The Argo templates that the control-plane rollout and the worker rollout both call."""

    preflight: Script
    round_steps: Steps
    wait_steps: Steps | None  # None if nothing in the config can suspend a run


def build_preflight(site: Site, *, tries_hooks: bool) -> Script:
    """Return the Argo template of the step that decides whether the run may start.

    With `tries_hooks`, the step also outputs which hooks get a trial start of their pod before the first permit.
    """
    outputs = [file_output(DECISION_OUTPUT, default="unknown")]
    if site.enforced:
        outputs.append(file_output(ENFORCED_OUTPUT, default="1"))
        outputs.append(as_global_output(file_output(step_names.ASKS_ETCD_OUTPUT, default="0")))
    if tries_hooks:
        # If the step image does not write this output, the non-empty default fails the trials instead of skipping them.
        outputs.append(file_output(CALL_PARAMETER, default="e30="))  # base64 of {}
    outputs += [summary_output(), timeline_output()]
    return build_step_template(site, "preflight", *outputs, notifies=False, **INITIAL_PROGRESS)


def build_scope_templates(site: Site, preflight_template: Script) -> Sequence[Script | Steps]:
    """Return the two Argo templates that roll out the control plane and the workers, in that order."""
    supervisors = []
    for name in SCOPES:
        outputs = [summary_output(), timeline_output()]
        if site.suspends:
            outputs += [file_output(key, default="") for key in step_names.SUSPENSION_OUTPUTS]
        supervisors.append(build_step_template(site, name, *outputs, may_remediate=True, **INITIAL_PROGRESS))
    if not site.enforced:
        return supervisors

    shared = SharedTemplates(
        preflight=preflight_template,
        round_steps=build_rounds_template(site),
        wait_steps=_build_wait_template(site) if site.suspends else None,
    )
    return [_build_scope_template(site, supervisor, shared) for supervisor in supervisors]


def _build_scope_template(site: Site, supervisor: Script, shared: SharedTemplates) -> Steps:
    """Return the Argo template that rolls out either the control plane or the workers.

    `supervisor` is the step that monitors that rollout and grants its permits. If the run is suspended, for example for
    an approval, the template starts that step again afterwards.
    """
    supervision = _build_supervision_template(site, supervisor, shared)
    if not (shared.wait_steps or site.max_concurrent_clusters):
        return supervision

    name = f"roll-{supervisor.name}"
    supervision_step = QUEUE_TEMPLATE if site.max_concurrent_clusters else "roll"
    if shared.wait_steps:
        # The latest step comes first: the decision after a restart overrules the one from before the wait.
        decision = _decision_expression(CONTINUE_STEP, WAIT_STEP, supervision_step)
    else:
        decision = _decision_expression(supervision_step)

    with Steps(
        name=name,
        inputs=required_inputs(ENFORCED_OUTPUT, RESTARTED_INPUT),
        outputs=expression_outputs(decision=decision),
    ) as roll:
        with roll.parallel():
            Step(
                name=supervision_step,
                template=supervision,
                arguments=forward_inputs(ENFORCED_OUTPUT, RESTARTED_INPUT),
                when=_mode_condition(site, enforced=True),
            )
            if site.max_concurrent_clusters:  # watch mode cannot hold a rollout, so it must not queue
                Step(name="watch", template=supervisor, when=_mode_condition(site, enforced=False))

        if shared.wait_steps:
            _add_wait_and_restart(shared.wait_steps, supervision_step, scope_template=name)
    return roll


def _mode_condition(site: Site, *, enforced: bool) -> str | None:
    """Return the `when` condition for a gated run or for watch mode. Without a queue, both take the same step."""
    if not site.max_concurrent_clusters:
        return None
    comparison = "!=" if enforced else "=="
    return f"'{input_tag(ENFORCED_OUTPUT)}' {comparison} '0'"  # 0 is watch mode


def _decision_expression(*steps: str) -> str:
    """Return an Argo expression for the `decision` output of the first of these steps that succeeded.

    If none succeeded, the expression gives `roll`, which means that the rollout continues.
    """
    if len(steps) == 1:
        return f"steps['{steps[0]}'].status == 'Succeeded' ? ({step_output(steps[0], DECISION_OUTPUT)}) : 'roll'"
    return (
        f"let done = find({list(map(str, steps))}, steps[#].status == 'Succeeded');\n"
        f"done == nil ? 'roll' : (steps[done].outputs?.parameters?.{DECISION_OUTPUT} ?? '')"
    )


def _build_supervision_template(site: Site, supervisor: Script, shared: SharedTemplates) -> Steps:
    """Return the Argo template that runs the supervisor and the rounds in parallel.

    The template holds the `maxConcurrentClusters` semaphore, if that is configured. Argo releases the semaphore whether
    the template succeeds or fails.
    """
    has_queue = bool(site.max_concurrent_clusters)
    # The cluster may change while a run is queued or suspended.
    repeats_preflight = has_queue or shared.wait_steps is not None
    decision = _decision_expression("preflight") if repeats_preflight else "'roll'"

    wait_request: dict[str, str] = {}
    if shared.wait_steps:
        wait_request = {key: step_output("supervise", key) for key in step_names.SUSPENSION_OUTPUTS}

    name = f"supervise-{supervisor.name}"
    semaphore = None
    if has_queue:
        name = f"{QUEUE_TEMPLATE}-{supervisor.name}"
        limit = models.ConfigMapKeySelector(name=SEMAPHORE_CONFIG_MAP, key=SEMAPHORE_KEY)
        semaphore = models.Synchronization(semaphores=[models.SemaphoreRef(config_map_key_ref=limit)])

    with Steps(
        name=name,
        inputs=required_inputs(ENFORCED_OUTPUT, RESTARTED_INPUT),
        outputs=expression_outputs(decision=decision, **wait_request),
        synchronization=semaphore,
    ) as supervision:
        if repeats_preflight:
            # With a queue it always runs, because any run may have waited for the semaphore.
            Step(name="preflight", template=shared.preflight, when=None if has_queue else input_tag(RESTARTED_INPUT))
            may_roll = f"({decision}) == 'roll'"
            _add_supervisor_and_rounds(supervision, supervisor, shared.round_steps, "{{steps.preflight.id}}", may_roll)
        else:
            _add_supervisor_and_rounds(supervision, supervisor, shared.round_steps, str(supervisor.name))
    return supervision


def _add_supervisor_and_rounds(
    supervision: Steps, supervisor: Script, rounds: Steps, round_sequence_id: str, condition: str | None = None
) -> None:
    """Add the two parallel steps. Both run only if `condition` holds, and the rounds only with the gate."""
    with supervision.parallel():
        Step(name="supervise", template=supervisor, when=expression_tag(condition) if condition else None)
        Step(
            name=ROUNDS_TEMPLATE,
            template=rounds,
            arguments={"id": round_sequence_id, "scope": supervisor.name},
            when=expression_tag(all_of(f"inputs.parameters.{ENFORCED_OUTPUT} != '0'", condition)),
        )


def _build_wait_template(site: Site) -> Steps:
    """Return the Argo template for a run that is waiting, for example for an approval.

    It runs two steps in parallel: a pod that monitors the cluster, and a Suspend step that a person resumes to approve.

    If the approval is no longer needed, the pod sets a global output that changes the Suspend step's `duration` to
    zero. It cannot resume that step directly, because pods may not modify the Workflow. The output must equal
    this wait's `id`, the Argo ID of the step that asked for it, so that the release of one wait does not end the next.
    """
    watch = build_step_template(
        site,
        WAIT_STEP,
        file_output(DECISION_OUTPUT, default="unknown"),
        as_global_output(file_output(RELEASED_OUTPUT, default="")),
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
            inputs=required_inputs(*step_names.SUSPENSION_OUTPUTS, "id"),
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


def _add_wait_and_restart(waiting: Steps, supervision_step: str, scope_template: str) -> None:
    """Add a step that waits if the supervisor has asked for it, and a step that then calls `scope_template` again."""
    request = {key: expression_tag(step_output(supervision_step, key)) for key in step_names.SUSPENSION_OUTPUTS}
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

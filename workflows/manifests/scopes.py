"""The Argo templates that check the cluster, and roll out the control plane or the workers.

In enforce mode, one step grants the permits to remove machines. In parallel, other steps run each machine's hooks and
display its progress in the Argo UI. Further steps make the run wait, such as for an approval or for the
`maxConcurrentClusters` semaphore.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from hera.workflows import models

from guards.parameters import SCOPES
from guards.shared import suspension
from guards.shared.hooks import CALL
from guards.shared.semaphore import ENFORCED, LIMIT, QUEUE, SEMAPHORE
from guards.shared.stages import ROUNDS
from guards.shared.suspension import (
    APPROVAL,
    CONTINUE,
    INDEFINITE,
    KEY,
    REASON,
    RELEASED,
    SUSPEND,
    TITLE,
    WAIT,
    WAITING,
)
from workflows.manifests.expressions import all_of, as_tag, forwarded, inputs, output_of, outputs
from workflows.manifests.isolated import Script, Step, Steps, Suspend
from workflows.manifests.rounds import rounds
from workflows.manifests.steps import EXPECTS_MORE, output, step, summary, timeline
from workflows.site import Site

AGAIN = "again"
"""The input that is true if a scope's template restarts after a wait, such as for an approval."""
DECISION = "decision"
"""The output that tells the Workflow whether to continue the rollout. The value `roll` means yes."""


@dataclass(frozen=True)
class Shared:
    """The Argo templates that the control-plane rollout and the worker rollout both call."""

    preflight: Script
    rounds: Steps
    waiting: Steps | None


def preflight(site: Site, *, tries_hooks: bool) -> Script:
    """Return the Argo template of the step that decides whether the run may start.

    With `tries_hooks`, the step also outputs which hooks get a trial before the first permit.
    """
    results = [output(DECISION, default="unknown")]
    if site.enforced:
        results.append(output(ENFORCED, default="1"))
    if tries_hooks:
        # If the step image does not write this output, the non-empty default fails the trials instead of skipping them.
        results.append(output(CALL, default="e30="))  # base64 of {}
    return step(site, "preflight", *results, summary(), timeline(), notifies=False, **EXPECTS_MORE)


def supervised(site: Site, preflight_template: Script) -> Sequence[Script | Steps]:
    """Return the two Argo templates that roll out the control plane and the workers, in that order.

    Each is a single monitoring pod in watch mode. Enforce mode adds a group of steps for each replaced machine.
    """

    def build_supervisor(name: str) -> Script:
        wait_outputs = [output(key, default="") for key in suspension.OUTPUTS if site.suspends]
        return step(site, name, summary(), timeline(), *wait_outputs, may_remediate=True, **EXPECTS_MORE)

    supervisors = [build_supervisor(name) for name in SCOPES]
    if not site.enforced:
        return supervisors

    shared = Shared(
        preflight=preflight_template,
        rounds=rounds(site),
        waiting=_build_wait_template(site) if site.suspends else None,
    )
    return [_build_scope_template(site, template, shared) for template in supervisors]


def _build_scope_template(site: Site, supervisor: Script, shared: Shared) -> Steps:
    """Return the Argo template that rolls out either the control plane or the workers.

    `supervisor` is the step that monitors that rollout and grants its permits. If the run is suspended, for example for
    an approval, the template starts that step again afterwards.
    """
    supervision = _build_supervision_template(site, supervisor, shared)
    if not (shared.waiting or site.max_concurrent_clusters):
        return supervision

    name = f"roll-{supervisor.name}"
    work_step = QUEUE if site.max_concurrent_clusters else "roll"
    decision = _decision_expression(CONTINUE, WAIT, work_step) if shared.waiting else _decision_expression(work_step)

    with Steps(name=name, inputs=inputs(ENFORCED, AGAIN), outputs=outputs(decision=decision)) as roll:
        with roll.parallel():
            Step(
                name=work_step,
                template=supervision,
                arguments=forwarded(ENFORCED, AGAIN),
                when=_mode_condition(site, enforced=True),
            )
            if site.max_concurrent_clusters:  # watch mode cannot hold a rollout, so it must not queue
                Step(name="watch", template=supervisor, when=_mode_condition(site, enforced=False))

        # If the supervisor has asked for a wait, the run waits, and this template then calls itself.
        if shared.waiting:
            request = {key: as_tag(output_of(work_step, key)) for key in suspension.OUTPUTS}
            Step(
                name=WAIT,
                template=shared.waiting,
                arguments=request | {"id": f"{{{{steps.{work_step}.id}}}}"},
                when=as_tag(f"({output_of(work_step, SUSPEND)}) != ''"),
            )
            Step(
                name=CONTINUE,
                template=name,
                arguments=forwarded(ENFORCED) | {AGAIN: "true"},
                when=as_tag(f"steps.{WAIT}.status == 'Succeeded' && ({output_of(WAIT, DECISION)}) == 'roll'"),
            )
    return roll


def _mode_condition(site: Site, *, enforced: bool) -> str | None:
    """Return the `when` condition for enforce mode or watch mode. Without a queue, both take the same step."""
    comparison = "!=" if enforced else "=="
    return f"'{{{{inputs.parameters.{ENFORCED}}}}}' {comparison} '0'" if site.max_concurrent_clusters else None


def _decision_expression(*steps: str) -> str:
    """Return an Argo expression for the `decision` output of the first of these steps that succeeded.

    If none succeeded, the expression gives `roll`, which means that the rollout continues.
    """
    if not steps:
        return "'roll'"
    if len(steps) == 1:
        return f"steps['{steps[0]}'].status == 'Succeeded' ? ({output_of(steps[0], DECISION)}) : 'roll'"
    return (
        f"let done = find({list(map(str, steps))}, steps[#].status == 'Succeeded');\n"
        f"done == nil ? 'roll' : (steps[done].outputs?.parameters?.{DECISION} ?? '')"
    )


def _build_supervision_template(site: Site, supervisor: Script, shared: Shared) -> Steps:
    """Return the Argo template that runs two things in parallel: the step that grants permits, and the steps that run
    each machine's hooks and display its progress.

    The template holds the `maxConcurrentClusters` semaphore, if that is configured. Argo releases the semaphore whether
    the template succeeds or fails.
    """
    has_queue = bool(site.max_concurrent_clusters)
    repeats_preflight = has_queue or shared.waiting is not None  # the cluster may have changed in the meantime
    decision = _decision_expression("preflight") if repeats_preflight else _decision_expression()
    may_roll = f"({decision}) == 'roll'" if repeats_preflight else None
    wait_request = {name: output_of("supervise", name) for name in suspension.OUTPUTS if shared.waiting}
    semaphore = models.SemaphoreRef(config_map_key_ref=models.ConfigMapKeySelector(name=SEMAPHORE, key=LIMIT))

    with Steps(
        name=f"{QUEUE if has_queue else 'supervise'}-{supervisor.name}",
        inputs=inputs(ENFORCED, AGAIN),
        outputs=outputs(decision=decision, **wait_request),
        synchronization=models.Synchronization(semaphores=[semaphore]) if has_queue else None,
    ) as supervision:
        if repeats_preflight:
            Step(
                name="preflight",
                template=shared.preflight,
                when=None if has_queue else f"{{{{inputs.parameters.{AGAIN}}}}}",
            )

        with supervision.parallel():
            Step(name="supervise", template=supervisor, when=may_roll and as_tag(may_roll))
            Step(
                name=ROUNDS,
                template=shared.rounds,
                arguments={
                    "id": "{{steps.preflight.id}}" if repeats_preflight else str(supervisor.name),
                    "scope": supervisor.name,
                },
                when=as_tag(all_of(f"inputs.parameters.{ENFORCED} != '0'", may_roll)),
            )
    return supervision


def _build_wait_template(site: Site) -> Steps:
    """Return the Argo template for a run that is waiting, for example for an approval.

    It runs two steps in parallel: a pod that monitors the cluster, and a Suspend step that a person resumes to approve.

    If the approval is no longer needed, the pod sets a global output that changes the Suspend step's `duration` to
    zero. It cannot resume that step directly, because pods may not modify the Workflow.
    """
    release_output = output(RELEASED, default="")
    release_output.global_name = RELEASED
    watch = step(
        site,
        WAIT,
        output(DECISION, default="unknown"),
        release_output,
        summary(),
        timeline(),
        runs_checks=True,
        **EXPECTS_MORE,
    )
    approval = Suspend(
        name=APPROVAL,
        inputs=inputs(REASON, KEY, "run", "id"),
        duration=as_tag(f"workflow.outputs?.parameters?.{RELEASED} == inputs.parameters.id ? '0s' : ''"),
    )

    with (
        Steps(
            name=WAITING,
            inputs=inputs(*suspension.OUTPUTS, "id"),
            outputs=outputs(decision=output_of("watch", DECISION)),
            title=f"{{{{inputs.parameters.{TITLE}}}}}",
        ) as wait,
        wait.parallel(),
    ):
        Step(name="watch", template=watch)
        Step(
            name=APPROVAL,
            template=approval,
            arguments=forwarded(REASON, KEY, "id") | {"run": "{{workflow.uid}}"},
            when=f"'{{{{inputs.parameters.{SUSPEND}}}}}' == '{INDEFINITE}'",
        )
    return wait

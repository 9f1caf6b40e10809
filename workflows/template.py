"""The WorkflowTemplate `capi-rollout-orchestrator`: preflight, control plane, workers, and a report at the end.

`of_runs` reads from top to bottom in the order of a run. Every pod runs `python -m guards STEP`, and the comment above
it names the function that does the work. `of_drills` is the WorkflowTemplate of a drill.
"""

import os
from datetime import timedelta

from hera.workflows import models

from guards.parameters import Scope
from guards.shared.durations import parse_duration
from guards.shared.hooks import CALL
from guards.shared.naming import (
    DRILL_TEMPLATE,
    ENTRYPOINT,
    LOCK_NAMESPACE,
    RUN_KEPT,
    WORKFLOW_TEMPLATE,
    drill_metadata,
    instance_labels,
    run_metadata,
)
from guards.shared.semaphore import ENFORCED
from guards.shared.stages import NOT_TERMINATED
from guards.shared.trials import DRILL, ROWS, SIDECAR, TRIALS
from workflows.manifests import captions, ending, hooks, scopes, steps, talosctl, trials
from workflows.manifests.arguments import arguments
from workflows.manifests.assembly import assemble
from workflows.manifests.customize import customized
from workflows.manifests.expressions import TOLERATED, all_of, as_tag, has_not_failed, output_of
from workflows.manifests.isolated import Step, Steps, WorkflowTemplate, isolated
from workflows.manifests.metadata import DRILLER, PART_OF, RUNNER, Manifest
from workflows.manifests.pinning import UNLIMITED
from workflows.manifests.scopes import AGAIN, DECISION
from workflows.site import Site
from workflows.site.model import exportable

DRILL_KEPT = timedelta(days=1)

NAME = "{{workflow.parameters.clusterName}}"
NAMESPACE = "{{workflow.parameters.clusterNamespace}}"
SCOPE = "{{workflow.parameters.scope}}"
CLUSTER = f"{NAMESPACE}/{NAME}"

# The `when` conditions of the steps. Argo pastes parameters into them as text, so each needs quotes: without them,
# `control-plane` would be read as a subtraction.
# A preflight whose pod was lost has no outputs at all; a plain reference to them would make Argo wait forever.
PREFLIGHT_SAYS_ROLL = "'{{=steps.preflight.outputs?.parameters?.decision ?? 'unknown'}}' == 'roll'"
HOOKS_TO_TRY = output_of("preflight", CALL)
HAS_HOOKS_TO_TRY = as_tag(f"({HOOKS_TO_TRY}) != ''")
SIDECAR_PASSED = has_not_failed(SIDECAR)
TRIALS_PASSED = has_not_failed(TRIALS)
CONTROL_PLANE_IN_SCOPE = f"'{SCOPE}' != '{Scope.WORKERS}'"
WORKERS_IN_SCOPE = f"'{SCOPE}' != '{Scope.CONTROL_PLANE}'"
CONTROL_PLANE_DONE = has_not_failed(Scope.CONTROL_PLANE)
STILL_ROLLING = as_tag(f"({output_of(Scope.CONTROL_PLANE, DECISION)}) in ['', 'roll']")
"""False if the control plane's step waited and then ended the run, for example because a newer run superseded it."""


def build(site: Site | str | os.PathLike[str]) -> Manifest:
    """Return the WorkflowTemplate `capi-rollout-orchestrator` as a new dict, with the content that `export` writes."""
    site = exportable(site)
    return of_runs(site, hooks.templates(site))


@isolated
def of_runs(site: Site, hook_templates: list[Manifest]) -> Manifest:
    """Return the WorkflowTemplate of runs. The hooks' templates are passed in, so that user code is imported once."""
    has_sidecar = talosctl.image(site) is not None
    tries_hooks = site.try_hooks and site.has_hooks
    may_wait = bool(site.suspends or site.max_concurrent_clusters)
    # If a run can wait on purpose, its steps apply the deadline, because Argo would count those waits.
    deadline = UNLIMITED if site.waits else parse_duration(site.argo.deadline)

    with WorkflowTemplate(
        name=WORKFLOW_TEMPLATE,
        namespace=site.argo.namespace,
        labels=PART_OF | instance_labels(site.argo.instance_id),
        annotations=captions.of_runs(site),
        entrypoint=ENTRYPOINT,
        # The parameters, such as clusterName, scope and maxConcurrentUnavailable: guards.parameters.ASKED
        arguments=arguments(site),
        # The mutex: one run per cluster at a time. Further runs queue.
        synchronization=models.Synchronization(mutexes=[models.Mutex(namespace=LOCK_NAMESPACE, name=CLUSTER)]),
        hooks=ending.lifecycle_hooks(site),
        active_deadline_seconds=int(deadline.total_seconds()),
        workflow_metadata=models.WorkflowMetadata(**run_metadata(NAME, NAMESPACE, SCOPE)),
        # `assemble` copies this account to each of our steps. If there are hooks, it then puts their weaker account
        # here, so that a referenced template inherits no right to write permits.
        service_account_name=RUNNER,
        **steps.pod(site),
    ) as template:
        preflight = scopes.preflight(site, tries_hooks=tries_hooks)
        control_plane, workers = scopes.supervised(site, preflight)
        last_step = ending.last_step(site)

        # The Workflow continues after a failed step, so that its final message comes from `report`. The `when`
        # condition of each step must therefore check the steps before it.
        with Steps(name=ENTRYPOINT):
            if has_sidecar:
                # Keeps a talosctl image that cannot start from hanging a step: guards.drill.verdict.run_verdict
                Step(name=SIDECAR, template=TRIALS, arguments={CALL: trials.SIDECAR_CALL}, continue_on=TOLERATED)

            # Refuses a cluster that is unhealthy or would need a spare machine: guards.steps.run_preflight
            Step(
                name="preflight",
                template=preflight,
                when=SIDECAR_PASSED if has_sidecar else None,
                continue_on=TOLERATED,
            )

            if tries_hooks:
                # Finds a hook that cannot start, before a machine depends on it: guards.drill.verdict.run_verdict
                Step(
                    name=TRIALS,
                    template=TRIALS,
                    arguments={CALL: as_tag(HOOKS_TO_TRY)},
                    when=all_of(PREFLIGHT_SAYS_ROLL, HAS_HOOKS_TO_TRY),
                    continue_on=TOLERATED,
                )

            may_roll = all_of(PREFLIGHT_SAYS_ROLL, TRIALS_PASSED if tries_hooks else None)
            scope_arguments = None
            if site.enforced:
                is_enforced = as_tag(output_of("preflight", ENFORCED, default="1"))
                scope_arguments = {ENFORCED: is_enforced, AGAIN: "false"}

            # Guards etcd's quorum and the budget while the control plane is replaced: guards.steps.run_control_plane
            Step(
                name="control-plane",
                template=control_plane,
                arguments=scope_arguments,
                when=all_of(may_roll, CONTROL_PLANE_IN_SCOPE),
                continue_on=TOLERATED,
            )

            # Guards the budget and the data while the workers are replaced: guards.steps.run_workers
            Step(
                name="workers",
                template=workers,
                arguments=scope_arguments,
                when=all_of(may_roll, WORKERS_IN_SCOPE, CONTROL_PLANE_DONE, STILL_ROLLING if may_wait else None),
                continue_on=TOLERATED,
            )

            # Fails a terminated run. Any afterRollout hooks follow it: guards.steps.run_conclude
            Step(name=NOT_TERMINATED, template=last_step)

        # The exit handler, also after a failure. Revokes the permits and sets the result: guards.steps.run_report
        ending.report(site)

    hooks_to_try = hook_templates if tries_hooks else []
    trial_templates = trials.templates(site, hooks_to_try, drill=False) if hooks_to_try or has_sidecar else []
    manifest = assemble(
        site,
        template,
        retention=RUN_KEPT,
        extra_templates=[*hook_templates, *trial_templates],
        spec_overrides=hooks.workflow_fields(site),
    )
    return customized(site, manifest)


@isolated
def of_drills(site: Site, hook_templates: list[Manifest]) -> Manifest:
    """Return the WorkflowTemplate of drills. It has no mutex, and no step that could write a permit or the Lease.

    It has the arguments of a run, because a hook may refer to them.
    """
    trial_templates = trials.templates(site, hook_templates, drill=True)
    with WorkflowTemplate(
        name=DRILL_TEMPLATE,
        namespace=site.argo.namespace,
        labels=PART_OF | instance_labels(site.argo.instance_id),
        annotations=captions.DRILL_ANNOTATIONS,
        entrypoint="all",
        arguments=arguments(site),
        active_deadline_seconds=2 * trials.longest(trial_templates) + 15 * 60,
        workflow_metadata=models.WorkflowMetadata(**drill_metadata(NAME, NAMESPACE)),
        service_account_name=DRILLER,
        **steps.pod(site),
    ) as template:
        outputs = [steps.output(ROWS, default="[]"), steps.output(CALL, default="")]
        drill = steps.step(site, DRILL, *outputs, runs_checks=True)

        with Steps(name="all"):
            if talosctl.image(site):
                # Keeps a talosctl image that cannot start from hanging a step: guards.drill.verdict.run_verdict
                Step(name=SIDECAR, template=TRIALS, arguments={CALL: trials.SIDECAR_CALL})

            # Evaluates the preconditions and checks, and sends a test notification: guards.drill.examine.Drill
            Step(name=DRILL, template=drill)

            # Tries the hooks and storage steps, and prints the result: guards.drill.verdict.run_verdict
            Step(name=TRIALS, template=TRIALS, arguments={CALL: as_tag(output_of(DRILL, CALL))})

    return assemble(site, template, retention=DRILL_KEPT, extra_templates=trial_templates, spec_overrides={})

"""The WorkflowTemplate `capi-rollout-orchestrator`: preflight, control plane, workers, and a report at the end.

`build_run_template` reads from top to bottom in the order of a run. Every pod runs `python -m guards STEP`, and the
comment above it names the function that does the work. `build_drill_template` does the same for a drill.

A *drill* tests a site's checks and hooks without replacing a machine. A *trial* starts the pod of one hook, or of the
talosctl sidecar, to see whether it can run.

Two kinds of condition appear below. A Python `if` is decided at export, and leaves out what the site never needs. A
step's `when` is an expression that Argo evaluates in each run, from the parameters and the results of earlier steps.
"""

import os
from datetime import timedelta

from hera.workflows import models

from guards.parameters import Scope
from guards.shared.argo.hooks import CALL_PARAMETER
from guards.shared.argo.step_names import ENFORCED_OUTPUT, NOT_TERMINATED_STEP
from guards.shared.argo.trials import DRILL_STEP, ROWS_OUTPUT, SIDECAR_TRIAL, TRIALS_TEMPLATE
from guards.shared.durations import parse_duration
from guards.shared.naming import (
    DRILL_TEMPLATE,
    ENTRYPOINT,
    LOCK_NAMESPACE,
    RUN_RETENTION,
    WORKFLOW_TEMPLATE,
    drill_metadata,
    instance_labels,
    run_metadata,
)
from workflows.manifests.argo import ending, scopes, steps, talosctl, ui_annotations
from workflows.manifests.argo.arguments import build_run_arguments
from workflows.manifests.argo.assembly import assemble_manifest
from workflows.manifests.argo.expressions import (
    CONTINUE_ON_FAILURE,
    all_of,
    expression_tag,
    not_failed_condition,
    step_output,
)
from workflows.manifests.argo.isolated import Step, Steps, WorkflowTemplate, isolate_hera_context
from workflows.manifests.argo.pinning import UNLIMITED_DURATION
from workflows.manifests.argo.scopes import DECISION_OUTPUT, RESTARTED_INPUT
from workflows.manifests.customize import apply_customize
from workflows.manifests.hooks import templates as hooks
from workflows.manifests.hooks import trials
from workflows.manifests.metadata import DRILL_ACCOUNT, PART_OF_LABELS, RUNNER_ACCOUNT, Manifest
from workflows.site import Site
from workflows.site.model import as_exportable_site

_DRILL_RETENTION = timedelta(days=1)
_DRILL_OVERHEAD_SECONDS = 15 * 60
"""The part of a drill's deadline that is for everything but its trials."""

_CLUSTER_NAME_TAG = "{{workflow.parameters.clusterName}}"
_CLUSTER_NAMESPACE_TAG = "{{workflow.parameters.clusterNamespace}}"
_SCOPE_TAG = "{{workflow.parameters.scope}}"
_MUTEX_NAME = f"{_CLUSTER_NAMESPACE_TAG}/{_CLUSTER_NAME_TAG}"

# The `when` conditions of the steps. Argo pastes parameters into them as text, so each needs quotes: without them,
# `control-plane` would be read as a subtraction.
# A preflight whose pod was lost has no outputs at all; a plain reference to them would make Argo wait forever.
_PREFLIGHT_SAYS_ROLL = "'{{=steps.preflight.outputs?.parameters?.decision ?? 'unknown'}}' == 'roll'"
_HOOKS_TO_TRY = step_output("preflight", CALL_PARAMETER)
_HAS_HOOKS_TO_TRY = expression_tag(f"({_HOOKS_TO_TRY}) != ''")
_SIDECAR_PASSED = not_failed_condition(SIDECAR_TRIAL)
_TRIALS_PASSED = not_failed_condition(TRIALS_TEMPLATE)
_CONTROL_PLANE_IN_SCOPE = f"'{_SCOPE_TAG}' != '{Scope.WORKERS}'"
_WORKERS_IN_SCOPE = f"'{_SCOPE_TAG}' != '{Scope.CONTROL_PLANE}'"
_CONTROL_PLANE_DONE = not_failed_condition(Scope.CONTROL_PLANE)
_STILL_ROLLING = expression_tag(f"({step_output(Scope.CONTROL_PLANE, DECISION_OUTPUT)}) in ['', 'roll']")
"""False if the control plane's step waited and then ended the run, for example because a newer run superseded it."""


def build(site: Site | str | os.PathLike[str]) -> Manifest:
    """Return the WorkflowTemplate `capi-rollout-orchestrator` as a new dict, with the content that `export` writes."""
    site = as_exportable_site(site)
    return build_run_template(site, hooks.build_templates(site))


@isolate_hera_context
def build_run_template(site: Site, hook_templates: list[Manifest]) -> Manifest:
    """Return the WorkflowTemplate of runs. The hooks' templates are passed in, so that user code is imported once."""
    has_sidecar = talosctl.sidecar_image(site) is not None
    tries_hooks = site.try_hooks and site.has_hooks
    may_suspend_or_queue = bool(site.suspends or site.max_concurrent_clusters)
    # If a run can wait on purpose, its steps apply the deadline, because Argo would count those waits.
    deadline = UNLIMITED_DURATION if site.waits else parse_duration(site.argo.deadline)

    with WorkflowTemplate(
        name=WORKFLOW_TEMPLATE,
        namespace=site.argo.namespace,
        labels=PART_OF_LABELS | instance_labels(site.argo.instance_id),
        annotations=ui_annotations.run_annotations(site),
        entrypoint=ENTRYPOINT,
        # The parameters, such as clusterName and scope: guards.parameters.USER_PARAMETER_SPECS
        arguments=build_run_arguments(site),
        # The mutex: one run per cluster at a time. Further runs queue.
        synchronization=models.Synchronization(mutexes=[models.Mutex(namespace=LOCK_NAMESPACE, name=_MUTEX_NAME)]),
        hooks=ending.lifecycle_hooks(site),
        active_deadline_seconds=int(deadline.total_seconds()),
        workflow_metadata=models.WorkflowMetadata(
            **run_metadata(_CLUSTER_NAME_TAG, _CLUSTER_NAMESPACE_TAG, _SCOPE_TAG)
        ),
        # `assemble_manifest` copies this account to each of our steps. If there are hooks, it then puts their
        # weaker account here, so that a referenced template inherits no right to write permits.
        service_account_name=RUNNER_ACCOUNT,
        **steps.shared_pod_settings(site),
    ) as template:
        preflight = scopes.build_preflight(site, tries_hooks=tries_hooks)
        control_plane, workers = scopes.build_scope_templates(site, preflight)
        last_step = ending.last_step_template(site)

        # The Workflow continues after a failed step, so that its final message comes from `report`. The `when`
        # condition of each step must therefore check the steps before it.
        with Steps(name=ENTRYPOINT):
            if has_sidecar:
                # Keeps a talosctl image that cannot start from hanging a step: guards.drill.verdict.run_verdict
                Step(
                    name=SIDECAR_TRIAL,
                    template=TRIALS_TEMPLATE,
                    arguments={CALL_PARAMETER: trials.SIDECAR_CALL},
                    continue_on=CONTINUE_ON_FAILURE,
                )

            # Refuses a cluster that is unhealthy or would need a spare machine: guards.steps.run_preflight
            Step(
                name="preflight",
                template=preflight,
                when=_SIDECAR_PASSED if has_sidecar else None,
                continue_on=CONTINUE_ON_FAILURE,
            )

            if tries_hooks:
                # Finds a hook that cannot start, before a machine depends on it: guards.drill.verdict.run_verdict
                Step(
                    name=TRIALS_TEMPLATE,
                    template=TRIALS_TEMPLATE,
                    arguments={CALL_PARAMETER: expression_tag(_HOOKS_TO_TRY)},
                    when=all_of(_PREFLIGHT_SAYS_ROLL, _HAS_HOOKS_TO_TRY),
                    continue_on=CONTINUE_ON_FAILURE,
                )

            may_roll = _PREFLIGHT_SAYS_ROLL
            if tries_hooks:
                may_roll = all_of(may_roll, _TRIALS_PASSED)
            may_roll_workers = all_of(may_roll, _WORKERS_IN_SCOPE, _CONTROL_PLANE_DONE)
            if may_suspend_or_queue:
                may_roll_workers = all_of(may_roll_workers, _STILL_ROLLING)

            # Preflight reports whether this run is gated (1) or in watch mode (0). A scope's template restarts
            # after a wait, such as for an approval, and RESTARTED_INPUT tells it that this is its first start.
            scope_arguments = None
            if site.enforced:
                is_enforced = expression_tag(step_output("preflight", ENFORCED_OUTPUT, default="1"))
                scope_arguments = {ENFORCED_OUTPUT: is_enforced, RESTARTED_INPUT: "false"}

            # Guards etcd's quorum and the budget while the control plane is replaced: guards.steps.run_control_plane
            Step(
                name="control-plane",
                template=control_plane,
                arguments=scope_arguments,
                when=all_of(may_roll, _CONTROL_PLANE_IN_SCOPE),
                continue_on=CONTINUE_ON_FAILURE,
            )

            # Guards the budget and the data while the workers are replaced: guards.steps.run_workers
            Step(
                name="workers",
                template=workers,
                arguments=scope_arguments,
                when=may_roll_workers,
                continue_on=CONTINUE_ON_FAILURE,
            )

            # Fails a terminated run. Any afterRollout hooks follow it: guards.steps.run_conclude
            Step(name=NOT_TERMINATED_STEP, template=last_step)

        # The exit handler, also after a failure. Revokes the permits and sets the result: guards.steps.run_report
        ending.report_template(site)

    hooks_to_try = hook_templates if tries_hooks else []
    trial_templates: list[Manifest] = []
    if hooks_to_try or has_sidecar:
        trial_templates = trials.build_templates(site, hooks_to_try, drill=False)

    manifest = assemble_manifest(
        site,
        template,
        retention=RUN_RETENTION,
        extra_templates=[*hook_templates, *trial_templates],
        spec_overrides=hooks.workflow_fields(site),
    )
    return apply_customize(site, manifest)


@isolate_hera_context
def build_drill_template(site: Site, hook_templates: list[Manifest]) -> Manifest:
    """Return the WorkflowTemplate of drills. It has no mutex, and no step that could write a permit or the Lease.

    It has the arguments of a run, because a hook may refer to them.
    """
    trial_templates = trials.build_templates(site, hook_templates, drill=True)
    # Trials run in parallel, but some wait for those of the beforeMachine hooks, so two can run in a row.
    trial_seconds = 2 * trials.max_timeout_seconds(trial_templates)

    with WorkflowTemplate(
        name=DRILL_TEMPLATE,
        namespace=site.argo.namespace,
        labels=PART_OF_LABELS | instance_labels(site.argo.instance_id),
        annotations=ui_annotations.DRILL_ANNOTATIONS,
        entrypoint="all",
        arguments=build_run_arguments(site),
        active_deadline_seconds=trial_seconds + _DRILL_OVERHEAD_SECONDS,
        workflow_metadata=models.WorkflowMetadata(**drill_metadata(_CLUSTER_NAME_TAG, _CLUSTER_NAMESPACE_TAG)),
        service_account_name=DRILL_ACCOUNT,
        **steps.shared_pod_settings(site),
    ) as template:
        outputs = [steps.file_output(ROWS_OUTPUT, default="[]"), steps.file_output(CALL_PARAMETER, default="")]
        drill = steps.build_step_template(site, DRILL_STEP, *outputs, runs_checks=True)

        with Steps(name="all"):
            if talosctl.sidecar_image(site):
                # Keeps a talosctl image that cannot start from hanging a step: guards.drill.verdict.run_verdict
                Step(name=SIDECAR_TRIAL, template=TRIALS_TEMPLATE, arguments={CALL_PARAMETER: trials.SIDECAR_CALL})

            # Evaluates the preconditions and checks, and sends a test notification: guards.drill.examine.Drill
            Step(name=DRILL_STEP, template=drill)

            # Tries the hooks and storage steps, and prints the result: guards.drill.verdict.run_verdict
            Step(
                name=TRIALS_TEMPLATE,
                template=TRIALS_TEMPLATE,
                arguments={CALL_PARAMETER: expression_tag(step_output(DRILL_STEP, CALL_PARAMETER))},
            )

    return assemble_manifest(
        site, template, retention=_DRILL_RETENTION, extra_templates=trial_templates, spec_overrides={}
    )

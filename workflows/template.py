"""The WorkflowTemplate `capi-rollout-orchestrator`: preflight, control plane, workers, and a report at the end.

And the WorkflowTemplate of a drill.
"""

import os
from collections.abc import Sequence
from datetime import timedelta
from typing import Any

from hera.workflows import models
from hera.workflows.parameter import Parameter

from guards.parameters import ASKED, SCOPES, ParameterSpec, Scope
from guards.shared import suspension
from guards.shared.durations import parse_duration
from guards.shared.hooks import CALL
from guards.shared.naming import (
    DRILL_TEMPLATE,
    RUN_KEPT,
    WORKFLOW_TEMPLATE,
    drill_metadata,
    instance_labels,
    run_metadata,
)
from guards.shared.semaphore import ENFORCED
from guards.shared.stages import NOT_TERMINATED
from guards.shared.trials import DRILL, ROWS, SIDECAR, TRIALS
from workflows.manifests import ending, hooks, scopes, talosctl, trials
from workflows.manifests.expressions import TOLERATED, output_of, pasted
from workflows.manifests.isolated import Script, Step, Steps, WorkflowTemplate, isolated
from workflows.manifests.key_order import in_reading_order
from workflows.manifests.metadata import DRILLER, PART_OF, RUNNER, Manifest
from workflows.manifests.metrics import FIGURES, METRICS
from workflows.manifests.pinning import UNLIMITED, pinned
from workflows.manifests.rounds import rounds
from workflows.manifests.run_defaults import default_of, differs
from workflows.manifests.scopes import AGAIN, DECISION
from workflows.manifests.steps import EXPECTS_MORE, of_the_run, output, pod, step, stored_timeline, summary, timeline
from workflows.manifests.talosctl import with_talosctl
from workflows.site import Site
from workflows.site.model import exportable

LOCK_NAMESPACE = "capi-rollout"
"""The namespace in the key of the per-cluster Argo mutex.

It is fixed so that runs in different namespaces share the mutex; no such namespace needs to exist.
"""

WATCH_MODE = (
    "Watches while Cluster API replaces the machines of a cluster that has none to spare. Cluster API moves control "
    "plane and workers as soon as both are applied; a run holds nothing back. When more machines are down than "
    "allowed, it ends red and hands you the commands that stop the controllers."
)
ENFORCE_MODE = (
    "Rolls out a cluster that has no spare machine: control plane first, then workers, one machine at a time. "
    "Each machine is held until a run permits its removal, so stopping the run stops the rollout after the current "
    "machine. After a change to workers alone, submit a run with scope=workers."
)

OF_DRILLS = (
    "Tries a cluster's preconditions, checks, notification, hooks and storage steps. It replaces no machine. "
    "Set clusterName and clusterNamespace; the result is the log of the last `verdict` step."
)
DRILL_KEPT = timedelta(days=1)

NAMED = 20
"""The maximum number of enforced clusters listed in the template's description."""

CLUSTER = "{{workflow.parameters.clusterNamespace}}/{{workflow.parameters.clusterName}}"

# Parameters are text pasted into an expression: unquoted, `control-plane` is a subtraction.
# A preflight whose pod was lost has no outputs at all; a plain reference to them would make Argo wait for ever.
ROLL = "'{{=steps.preflight.outputs?.parameters?.decision ?? 'unknown'}}' == 'roll'"
STILL_ROLLING = pasted(f"({output_of(Scope.CONTROL_PLANE, DECISION)}) in ['', 'roll']")
"""The Argo `when` condition for rolling out the workers.

It is false if the control-plane step ended the run early, for example because a newer run superseded this one while it
waited.
"""


def _value_of(name: str) -> str:
    return f"{{{{workflow.parameters.{name}}}}}"


def without(scope: Scope) -> str:
    return f"'{_value_of('scope')}' != '{scope}'"


def build(site: Site | str | os.PathLike[str]) -> Manifest:
    """Return the WorkflowTemplate `capi-rollout-orchestrator` as a new dict, with the content that `export` writes."""
    site = exportable(site)
    return of_runs(site, hooks.templates(site))


@isolated
def of_runs(site: Site, of_hooks: list[Manifest]) -> Manifest:
    """Return the WorkflowTemplate of runs. `of_hooks` are the hooks' templates, for which user code is imported."""
    with _workflow_template(site) as template:
        preflight = _preflight(site)
        control_plane, workers = _scopes(site, preflight)
        last = ending.last_step(site)
        _exit_handler(site)

        with Steps(name="rollout"):
            sidecar_works = [_has_not_failed(SIDECAR)] if talosctl.image(site) else []
            if sidecar_works:
                _call_trials(SIDECAR, trials.OF_THE_SIDECAR)
            _call("preflight", preflight, *sidecar_works)
            rolls = [ROLL]
            if _tries_hooks(site):
                call = output_of("preflight", CALL)
                _call_trials(TRIALS, pasted(call), ROLL, pasted(f"({call}) != ''"))
                rolls.append(_has_not_failed(TRIALS))
            _call("control-plane", control_plane, *rolls, without(Scope.WORKERS))
            _call("workers", workers, *rolls, without(Scope.CONTROL_PLANE), *_control_plane_done(site))
            Step(name=NOT_TERMINATED, template=last)
    tried = of_hooks if _tries_hooks(site) else []
    more = [*of_hooks, *(trials.templates(site, tried, drill=False) if tried or talosctl.image(site) else [])]
    return _completed(site, template, RUN_KEPT, more, hooks.workflow_fields(site))


@isolated
def of_drills(site: Site, of_hooks: list[Manifest]) -> Manifest:
    """Return the WorkflowTemplate of drills. It has no mutex, and no step that could write a permit or the Lease.

    It has the arguments of a run, because a hook may refer to them.
    """
    tried = trials.templates(site, of_hooks, drill=True)
    longest = max([0, *(each["activeDeadlineSeconds"] for each in tried if each["name"].startswith("try-"))])
    with WorkflowTemplate(
        name=DRILL_TEMPLATE,
        namespace=site.argo.namespace,
        labels=PART_OF | instance_labels(site.argo.instance_id),
        annotations={
            "workflows.argoproj.io/title": "CAPI rollout drill",
            "workflows.argoproj.io/description": OF_DRILLS,
        },
        entrypoint="all",
        arguments=[_argument(knob, site) for knob in ASKED],
        workflow_metadata=models.WorkflowMetadata(
            **drill_metadata(_value_of("clusterName"), _value_of("clusterNamespace"))
        ),
        service_account_name=DRILLER,
        **pod(site),
        active_deadline_seconds=2 * longest + 15 * 60,
    ) as template:
        first = step(site, DRILL, output(ROWS, "[]"), output(CALL, ""), evaluates=True)
        with Steps(name="all"):
            if talosctl.image(site):
                Step(name=SIDECAR, template=TRIALS, arguments={CALL: trials.OF_THE_SIDECAR})
            Step(name=DRILL, template=first)
            Step(name=TRIALS, template=TRIALS, arguments={CALL: pasted(output_of(DRILL, CALL))})
    return _completed(site, template, DRILL_KEPT, tried, {})


def _tries_hooks(site: Site) -> bool:
    return site.try_hooks and site.has_hooks


def _has_not_failed(name: str) -> str:
    return f"'{{{{steps.{name}.status}}}}' in ('Succeeded', 'Skipped')"


def _call_trials(name: str, call: str, *conditions: str) -> None:
    """Add a step that runs trials. The Workflow continues after its failure, so later steps must check its status."""
    when = " && ".join(conditions) or None
    Step(name=name, template=TRIALS, arguments={CALL: call}, when=when, continue_on=TOLERATED)


def _call(name: str, template: Script | Steps, *conditions: str) -> None:
    """Add a step whose failure does not stop the Workflow (`continueOn`).

    The final report step sets the run's exit code and message.
    """
    mode = {ENFORCED: pasted(output_of("preflight", ENFORCED, "1")), AGAIN: "false"}
    arguments = mode if isinstance(template, Steps) else None
    Step(name=name, template=template, arguments=arguments, when=" && ".join(conditions) or None, continue_on=TOLERATED)


def _control_plane_done(site: Site) -> tuple[str, ...]:
    done = _has_not_failed(Scope.CONTROL_PLANE)
    return (done, STILL_ROLLING) if site.suspends or site.max_concurrent_clusters else (done,)


def _preflight(site: Site) -> Script:
    mode = [output(ENFORCED, "1")] if site.enforced else []
    if _tries_hooks(site):  # an image that does not write the call must fail the trials, not skip them
        mode.append(output(CALL, "e30="))
    return step(
        site, "preflight", output(DECISION, "unknown"), *mode, summary(), timeline(), tells=False, **EXPECTS_MORE
    )


def _scopes(site: Site, preflight: Script) -> Sequence[Script | Steps]:
    """Return the Argo templates that roll out the control plane and the workers.

    Each is a single monitoring pod in watch mode. Enforce mode adds a group of steps for each replaced machine.
    """
    supervisors = [
        step(site, scope, summary(), timeline(), *_asks_to_wait(site), acts=True, **EXPECTS_MORE) for scope in SCOPES
    ]
    if not site.enforced:
        return supervisors
    shared = scopes.Shared(preflight, rounds(site), scopes.waiting(site) if site.suspends else None)
    return [scopes.scope(site, each, shared) for each in supervisors]


def _asks_to_wait(site: Site) -> list[Parameter]:
    return [output(name, "") for name in suspension.OUTPUTS if site.suspends]


def _exit_handler(site: Site) -> None:
    """Define the Workflow's exit handler. It is a single pod, whose message Argo makes that of a failed run."""
    figures = [output(name, "0") for name in FIGURES]
    stored = [stored_timeline()] if site.argo.artifacts else []
    step(site, "report", of_the_run(summary()), timeline(), *figures, *stored, retried=False, metrics=METRICS)


def _completed(site: Site, own: WorkflowTemplate, kept: timedelta, more: list[Manifest], fields: Manifest) -> Manifest:
    template = pinned(with_talosctl(site, own.to_dict()), kept)
    spec = template["spec"]
    return in_reading_order(template | {"spec": spec | {"templates": [*spec["templates"], *more]} | fields})


def _title_and_description(site: Site) -> tuple[str, str]:
    if not site.enforced:
        return "CAPI rollout: watches, and says when to stop", WATCH_MODE
    if site.enforced == site.clusters:
        return "CAPI rollout: control plane first, one machine at a time", ENFORCE_MODE
    names = ", ".join(f"{cluster.namespace}/{cluster.name}" for cluster in site.enforced[:NAMED])
    names += f" and {len(site.enforced) - NAMED} more" if len(site.enforced) > NAMED else ""
    return "CAPI rollout: enforces or watches, by cluster", f"{names}: {ENFORCE_MODE} Other clusters: {WATCH_MODE}"


def _workflow_template(site: Site) -> WorkflowTemplate:
    title, description = _title_and_description(site)
    return WorkflowTemplate(
        name=WORKFLOW_TEMPLATE,
        namespace=site.argo.namespace,
        labels=PART_OF | instance_labels(site.argo.instance_id),
        annotations={"workflows.argoproj.io/title": title, "workflows.argoproj.io/description": description},
        entrypoint="rollout",
        arguments=[_argument(knob, site) for knob in ASKED],
        hooks=ending.lifecycle_hooks(site),
        synchronization=models.Synchronization(mutexes=[models.Mutex(namespace=LOCK_NAMESPACE, name=CLUSTER)]),
        workflow_metadata=models.WorkflowMetadata(
            **run_metadata(_value_of("clusterName"), _value_of("clusterNamespace"), _value_of("scope"))
        ),
        service_account_name=RUNNER,
        **pod(site),
        active_deadline_seconds=int((UNLIMITED if site.waits else parse_duration(site.argo.deadline)).total_seconds()),
    )


def _argument(knob: ParameterSpec, site: Site) -> Parameter:
    """Return one argument of the WorkflowTemplate.

    A required argument gets a `valueFrom` that names a nonexistent ConfigMap, so the run does not start unless the
    submitter gives a value. Leaving out both `value` and `valueFrom` would not work: `argo lint` and Argo Server would
    reject the template's `onExit`.
    """
    value, meaning, choices = default_of(site, knob), knob.help, knob.choices
    if differs(site, knob):
        value, meaning = "", f"{meaning} Empty: as the site has it for the cluster."
        choices = choices and ("", *choices)
    given: dict[str, Any] = {"value": value}
    if value is None:
        absent = models.ConfigMapKeySelector(name="capi-rollout-parameter-is-required", key=knob.name)
        given = {"value_from": models.ValueFrom(config_map_key_ref=absent)}
    if choices:
        given["enum"] = list(choices)
    return Parameter(name=knob.name, description=meaning, **given)

"""Check for workflow controller settings that affect runs and that the WorkflowTemplate cannot override.

Argo merges the `workflowDefaults` of its controller's ConfigMap into every Workflow, so settings that were meant for
other Workflows also reach the runs. A setting that is known to break runs fails the check. One that only may is a
warning.

`check_defaults` reports, in order: the defaults that an old WorkflowTemplate still inherits, the ConfigMap's top-level
settings, its `workflowDefaults`, and the controller's environment variables. `Severity.BAD` is a failure, and
`Severity.UNKNOWN` is a warning.

Throughout, `spec` is `workflowDefaults.spec`, and `template` is our WorkflowTemplate as it is applied, or empty if it
is not. The *report* is a run's exit handler, which reads the steps' results from the Workflow and sets the outcome.
"""

from collections.abc import Iterator
from typing import NamedTuple

from guards.kube.access import WORKFLOW_TEMPLATE_KIND
from guards.kube.fields import describe_object, get_dict, get_field, get_int, get_list, get_str
from guards.kube.ports import Object
from guards.parameters import KNOBS
from guards.shared.naming import RUN_RETENTION, WORKFLOW_TEMPLATE
from guards.shared.stages import ROUNDS_TEMPLATE
from workflows.doctor.checks.argo import EXPORT_COMMAND, find_responsible_controllers
from workflows.doctor.controllers import ArgoController, config_map_of
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.rows import ResultRow, Severity, failure_row, good, warning_row
from workflows.submission.workflow import APPLY_COMMAND

PINNED_SPEC_FIELDS = {
    "onExit",
    "ttlStrategy",
    "podGC",
    "artifactGC",
    "retryStrategy",
    "templateDefaults",
    "automountServiceAccountToken",
}
"""The Workflow spec fields that our WorkflowTemplate sets explicitly, so that Argo's `workflowDefaults` do not apply.

A WorkflowTemplate exported by an earlier release still inherits them from `workflowDefaults`.
"""

HARMLESS_TEMPLATE_DEFAULTS = {
    # The WorkflowTemplate overrides these.
    "activeDeadlineSeconds",
    "automountServiceAccountToken",
    "daemon",
    "failFast",
    "retryStrategy",
    "serviceAccountName",
    "timeout",
    # These apply to other template types.
    "container",
    "containerSet",
    "dag",
    "data",
    "http",
    "plugin",
    "resource",
    # These cannot change a run's result.
    "annotations",
    "metadata",
    "name",
    "parallelism",
    "priorityClassName",
    "schedulerName",
}
"""The fields of Argo's `templateDefaults` that need no warning."""

OFFLOAD_VARIABLE = "ALWAYS_OFFLOAD_NODE_STATUS"
COMPRESSION_VARIABLE = "WORKFLOW_COMPRESSION_ALGORITHM"

# Descriptions of effects. In a message, each follows the path of a setting.
_CAN_QUEUE_RUNS = "can queue a run behind other Workflows; in watch mode machines then move unsupervised"
_PREVENTS_STEPS = "prevents any step from starting"
_SEES_WRONG_STATUS = "can see workflow.status Succeeded for a failed run, because the exit handler decides the outcome"
_NEEDS_ARTIFACT_REPOSITORY = "makes a step fail while the artifact repository is unavailable"
_ENDS_RUNS_ON_CHANGE = (
    "is Secure, so a change of the WorkflowTemplate ends every active or suspended run as Error, without a report; "
    "use Strict, or stop the runs before each sync (docs/compatibility.md)"
)
_NOT_EVALUATED = "changes the steps; doctor does not evaluate its effect"

_FATAL_TEMPLATE_DEFAULTS = {
    "memoize": "reuses the result of an earlier run",
    "inputs": "adds inputs that the steps reject",
}


class SettingEffect(NamedTuple):
    """What a setting of the workflow controller does to runs."""

    severity: Severity
    path: str
    """Where the setting is in the controller's ConfigMap, such as `artifactRepository.archiveLogs`."""
    description: str


def check_defaults(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Yield a row for each setting that affects runs, or one passing row if there is none."""
    controllers = find_responsible_controllers(facts)
    if not controllers:
        yield warning_row("no Deployment runs a controller for the runs, so its settings are unknown")
        return

    controller = controllers[0]
    namespace, name = config_map_of(controller.deployment)
    spec = get_dict(controller.get_config_section("workflowDefaults"), "spec")
    template = facts.get(WORKFLOW_TEMPLATE_KIND, facts.site.argo.namespace, WORKFLOW_TEMPLATE) or {}

    edit = f"kubectl -n {namespace} edit configmap {name}"
    effects = [*_check_controller(controller), *_check_workflow_defaults(spec, template)]
    setting_rows = [ResultRow(effect.severity, f"{effect.path} {effect.description}", edit) for effect in effects]
    environment_rows = list(_check_environment(controller))
    rows = [*_check_inherited_fields(spec, template), *setting_rows, *environment_rows]

    message = f"no setting in ConfigMap {namespace}/{name} changes an outcome or retention"
    if get_str(spec, "onExit") or get_dict(spec, "hooks", "exit"):
        message += "; the default exit handler does not run for rollouts"
    yield from rows
    if not rows:
        yield good(message)


def _check_inherited_fields(spec: Object, template: Object) -> Iterator[ResultRow]:
    """Fail if the applied WorkflowTemplate is too old to override the defaults in `spec`."""
    # Every release that pins these fields also sets `onExit`, so a template without it is older.
    if not template or get_str(template, "spec", "onExit"):
        return

    inherited = ", ".join(sorted(PINNED_SPEC_FIELDS.intersection(spec)))
    if inherited:
        message = f"{describe_object(template)} is from an earlier release and inherits the default {inherited}"
        yield failure_row(message, f"{EXPORT_COMMAND} && {APPLY_COMMAND}")


def _check_environment(controller: ArgoController) -> Iterator[ResultRow]:
    """Flag Argo controller environment variables that keep the report step from reading a Workflow's `status.nodes`.

    ALWAYS_OFFLOAD_NODE_STATUS moves that field out of the Workflow. WORKFLOW_COMPRESSION_ALGORITHM can select a format
    other than gzip, which Argo uses once the Workflow exceeds 1 MiB.
    """
    metadata = controller.deployment["metadata"]
    # `kubectl set env ... NAME-` removes a variable.
    unset = f"kubectl -n {metadata['namespace']} set env deployment/{metadata['name']}"
    if controller.get_env_var(OFFLOAD_VARIABLE) == "true":
        yield failure_row(
            f"{OFFLOAD_VARIABLE} hides the steps from the report, so every run fails", f"{unset} {OFFLOAD_VARIABLE}-"
        )
    if controller.get_env_var(COMPRESSION_VARIABLE).lower() in ("zstd", "brotli"):
        yield warning_row(
            f"{COMPRESSION_VARIABLE} is not gzip, so a run above 1 MiB fails unreported",
            f"{unset} {COMPRESSION_VARIABLE}-",
        )


def _check_controller(controller: ArgoController) -> Iterator[SettingEffect]:
    """Yield the effects of the ConfigMap's top-level settings: retention, parallelism, logs and restrictions."""
    if controller.get_setting("retentionPolicy") is not None:
        policy = controller.get_config_section("retentionPolicy")
        phases = [phase for phase in ("completed", "failed", "errored") if not get_int(policy, phase)]
        if phases:
            yield SettingEffect(
                Severity.BAD, "retentionPolicy", f"keeps no {' or '.join(phases)} Workflows, so their outcome is lost"
            )
        else:
            yield SettingEffect(
                Severity.UNKNOWN, "retentionPolicy", f"can delete a run before {RUN_RETENTION.days} days have passed"
            )

    for name in ("parallelism", "namespaceParallelism"):
        if controller.get_setting(name):
            yield SettingEffect(Severity.UNKNOWN, name, _CAN_QUEUE_RUNS)
    if controller.get_config_section("artifactRepository").get("archiveLogs"):
        yield SettingEffect(Severity.UNKNOWN, "artifactRepository.archiveLogs", _NEEDS_ARTIFACT_REPOSITORY)

    # Argo ignores the case of these keys.
    restrictions = {
        str(key).lower(): value for key, value in controller.get_config_section("workflowRestrictions").items()
    }
    if restrictions.get("templatereferencing") == "Secure":
        yield SettingEffect(Severity.UNKNOWN, "workflowRestrictions.templateReferencing", _ENDS_RUNS_ON_CHANGE)


def _check_workflow_defaults(spec: Object, template: Object) -> Iterator[SettingEffect]:
    """Yield the effects of `workflowDefaults.spec`. `template` is the applied WorkflowTemplate, or empty."""
    effects = (
        *_check_spec(spec),
        *_check_name_clashes(spec, template),
        *_check_template_defaults(spec),
        *_check_single_pod_limit(spec, template),
    )
    for effect in effects:
        yield effect._replace(path=f"workflowDefaults.spec.{effect.path}")


def _check_spec(spec: Object) -> Iterator[SettingEffect]:
    """Yield the effects of the defaults that apply to a Workflow as a whole."""
    if get_str(spec, "shutdown"):
        yield SettingEffect(Severity.BAD, "shutdown", "stops every run")
    if get_int(spec, "parallelism") == 0:
        yield SettingEffect(Severity.BAD, "parallelism", _PREVENTS_STEPS)

    # The default exit hook does not run for rollouts.
    lifecycle_hooks = get_dict(spec, "hooks").keys() - {"exit"}
    for name in sorted(lifecycle_hooks):
        yield SettingEffect(
            Severity.UNKNOWN, f"hooks.{name}", f"delays the report until it ends, and {_SEES_WRONG_STATUS}"
        )
    metrics_mention_status = "status" in str(spec.get("metrics"))
    if metrics_mention_status:
        yield SettingEffect(Severity.UNKNOWN, "metrics", _SEES_WRONG_STATUS)
    if spec.get("podDisruptionBudget") is not None:
        yield SettingEffect(
            Severity.UNKNOWN,
            "podDisruptionBudget",
            "can block the drain that a step waits for in a self-managed cluster",
        )

    effects = {
        "synchronization": _CAN_QUEUE_RUNS,
        "archiveLogs": _NEEDS_ARTIFACT_REPOSITORY,
        "podSpecPatch": _NOT_EVALUATED,
    }
    for name, description in effects.items():
        if spec.get(name):
            yield SettingEffect(Severity.UNKNOWN, name, description)


def _check_single_pod_limit(spec: Object, template: Object) -> Iterator[SettingEffect]:
    """Report a problem if Argo's workflow defaults set `parallelism` to 1.

    In enforce mode, the pods that run hooks and show each machine's progress must run at the same time as the pod that
    supervises the rollout.
    """
    for path in (("parallelism",), ("templateDefaults", "parallelism")):
        if get_int(spec, *path) == 1 and ROUNDS_TEMPLATE in _names_at(template, "spec", "templates"):
            yield SettingEffect(
                Severity.BAD, ".".join(path), "is 1, so no round or hook can run beside its step; use 2 or more"
            )


def _check_name_clashes(spec: Object, template: Object) -> Iterator[SettingEffect]:
    """Flag templates and arguments in Argo's `workflowDefaults` whose names this tool also uses.

    Argo would merge such a template into this tool's step of the same name. Such an argument would override the exit
    handler's input of the same name.
    """
    default_templates = _names_at(spec, "templates")
    our_templates = _names_at(template, "spec", "templates")
    for name in sorted(default_templates & our_templates):
        yield SettingEffect(Severity.BAD, f"templates[{name}]", "is merged into the step of the same name")

    reserved_names = {parameter.name for parameter in KNOBS if parameter.is_set_by_template}
    default_arguments = _names_at(spec, "arguments", "parameters")
    for name in sorted(default_arguments & reserved_names):
        path = f"arguments.parameters[{name}]"
        yield SettingEffect(Severity.BAD, path, "overrides the report's input of the same name")


def _names_at(owner: Object, *path: str) -> set[str]:
    return {get_str(entry, "name") for entry in get_list(owner, *path)}


def _check_template_defaults(spec: Object) -> Iterator[SettingEffect]:
    """Yield the effects of `templateDefaults`, which Argo merges into every step."""
    step_defaults = get_dict(spec, "templateDefaults")
    risky_fields = [str(key) for key in step_defaults if key not in HARMLESS_TEMPLATE_DEFAULTS]
    for name in sorted(risky_fields):
        if name in _FATAL_TEMPLATE_DEFAULTS:
            yield SettingEffect(Severity.BAD, f"templateDefaults.{name}", _FATAL_TEMPLATE_DEFAULTS[name])
        else:
            yield SettingEffect(Severity.UNKNOWN, f"templateDefaults.{name}", _NOT_EVALUATED)
    if get_int(step_defaults, "parallelism") == 0:
        yield SettingEffect(Severity.BAD, "templateDefaults.parallelism", _PREVENTS_STEPS)
    if get_field(step_defaults, "retryStrategy", "affinity") is not None:
        yield SettingEffect(
            Severity.UNKNOWN, "templateDefaults.retryStrategy.affinity", "can leave a retried step without a Node"
        )

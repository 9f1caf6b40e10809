"""Work out how an Argo controller's `workflowDefaults` affect runs.

Argo merges these defaults into every Workflow, so settings that were meant for other Workflows also reach the runs.
The severity is BAD if a setting is known to break runs, and UNKNOWN if it only may.
"""

from collections.abc import Iterator
from typing import NamedTuple

from guards.kube.fields import get_dict, get_field, get_int, get_list, get_str
from guards.kube.ports import Object
from guards.parameters import KNOBS
from guards.shared.argo.stages import ROUNDS_TEMPLATE
from workflows.doctor.rows import Severity

_HARMLESS_TEMPLATE_DEFAULTS = {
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
"""The fields of Argo's `templateDefaults` that need no general warning.

`_check_template_defaults` still reports certain values of `parallelism` and `retryStrategy`.
"""

# Descriptions of effects. In a message, each follows the path of a setting.
CAN_QUEUE_RUNS = "can queue a run behind other Workflows; in watch mode machines then move unsupervised"
NEEDS_ARTIFACT_REPOSITORY = "makes a step fail while the artifact repository is unavailable"
_PREVENTS_STEPS = "prevents any step from starting"
_SEES_WRONG_STATUS = "can see workflow.status Succeeded for a failed run, because the exit handler decides the outcome"
_NOT_EVALUATED = "changes the steps; doctor does not evaluate its effect"

_FATAL_TEMPLATE_DEFAULTS = {
    "memoize": "reuses the result of an earlier run",
    "inputs": "adds inputs that the steps reject",
}


class SettingEffect(NamedTuple):
    """What a setting of the workflow controller does to runs."""

    severity: Severity
    path: str  # in the controller's ConfigMap, such as `artifactRepository.archiveLogs`
    description: str


def find_default_effects(defaults: Object, workflow_template: Object) -> Iterator[SettingEffect]:
    """Yield the effects of `workflowDefaults.spec`. `workflow_template` is the applied WorkflowTemplate, or empty."""
    effects = (
        *_check_workflow_settings(defaults),
        *_check_name_clashes(defaults, workflow_template),
        *_check_template_defaults(defaults),
        *_check_single_pod_limit(defaults, workflow_template),
    )
    for effect in effects:
        yield effect._replace(path=f"workflowDefaults.spec.{effect.path}")


def _check_workflow_settings(defaults: Object) -> Iterator[SettingEffect]:
    if get_str(defaults, "shutdown"):
        yield SettingEffect(Severity.BAD, "shutdown", "stops every run")
    if get_int(defaults, "parallelism") == 0:
        yield SettingEffect(Severity.BAD, "parallelism", _PREVENTS_STEPS)

    # The default exit hook does not run for rollouts.
    lifecycle_hooks = get_dict(defaults, "hooks").keys() - {"exit"}
    for name in sorted(lifecycle_hooks):
        effect = f"delays the report until it ends, and {_SEES_WRONG_STATUS}"
        yield SettingEffect(Severity.UNKNOWN, f"hooks.{name}", effect)
    if "status" in str(defaults.get("metrics")):
        yield SettingEffect(Severity.UNKNOWN, "metrics", _SEES_WRONG_STATUS)
    if defaults.get("podDisruptionBudget") is not None:
        effect = "can block the drain that a step waits for in a self-managed cluster"
        yield SettingEffect(Severity.UNKNOWN, "podDisruptionBudget", effect)

    description_by_field = {
        "synchronization": CAN_QUEUE_RUNS,
        "archiveLogs": NEEDS_ARTIFACT_REPOSITORY,
        "podSpecPatch": _NOT_EVALUATED,
    }
    for name, description in description_by_field.items():
        if defaults.get(name):
            yield SettingEffect(Severity.UNKNOWN, name, description)


def _check_name_clashes(defaults: Object, workflow_template: Object) -> Iterator[SettingEffect]:
    """Flag templates and arguments in Argo's `workflowDefaults` whose names this tool also uses.

    Argo would merge such a template into this tool's step of the same name. Such an argument would override the exit
    handler's input of the same name.
    """
    default_templates = _names_at(defaults, "templates")
    our_templates = _names_at(workflow_template, "spec", "templates")
    for name in sorted(default_templates & our_templates):
        yield SettingEffect(Severity.BAD, f"templates[{name}]", "is merged into the step of the same name")

    # KNOBS lists the parameters of a run. Those that the WorkflowTemplate itself sets must not be overridden.
    reserved_names = {parameter.name for parameter in KNOBS if parameter.is_set_by_template}
    default_arguments = _names_at(defaults, "arguments", "parameters")
    for name in sorted(default_arguments & reserved_names):
        path = f"arguments.parameters[{name}]"
        yield SettingEffect(Severity.BAD, path, "overrides the report's input of the same name")


def _check_template_defaults(defaults: Object) -> Iterator[SettingEffect]:
    """Yield the effects of `templateDefaults`, which Argo merges into every step."""
    template_defaults = get_dict(defaults, "templateDefaults")
    risky_fields = [str(key) for key in template_defaults if key not in _HARMLESS_TEMPLATE_DEFAULTS]
    for name in sorted(risky_fields):
        if name in _FATAL_TEMPLATE_DEFAULTS:
            yield SettingEffect(Severity.BAD, f"templateDefaults.{name}", _FATAL_TEMPLATE_DEFAULTS[name])
        else:
            yield SettingEffect(Severity.UNKNOWN, f"templateDefaults.{name}", _NOT_EVALUATED)
    if get_int(template_defaults, "parallelism") == 0:
        yield SettingEffect(Severity.BAD, "templateDefaults.parallelism", _PREVENTS_STEPS)
    if get_field(template_defaults, "retryStrategy", "affinity") is not None:
        effect = "can leave a retried step without a Node"
        yield SettingEffect(Severity.UNKNOWN, "templateDefaults.retryStrategy.affinity", effect)


def _check_single_pod_limit(defaults: Object, workflow_template: Object) -> Iterator[SettingEffect]:
    """Report a problem if Argo's workflow defaults set `parallelism` to 1.

    With the gate, the pods that run hooks and show each machine's progress must run at the same time as the pod that
    supervises the rollout. The former belong to ROUNDS_TEMPLATE, so the limit matters only if that template exists.
    """
    for path in (("parallelism",), ("templateDefaults", "parallelism")):
        if get_int(defaults, *path) == 1 and ROUNDS_TEMPLATE in _names_at(workflow_template, "spec", "templates"):
            effect = "is 1, so no round or hook can run beside its step; use 2 or more"
            yield SettingEffect(Severity.BAD, ".".join(path), effect)


def _names_at(parent: Object, *path: str) -> set[str]:
    return {get_str(entry, "name") for entry in get_list(parent, *path)}

"""Check for workflow controller settings that affect runs and that the WorkflowTemplate cannot override.

Argo merges the `workflowDefaults` of its controller's ConfigMap into every Workflow, so settings that were meant for
other Workflows also reach the runs. A setting that is known to break runs fails the check. One that only may is a
warning.
"""

from collections.abc import Iterator
from typing import NamedTuple

from guards.kube.access import WORKFLOW_TEMPLATE_KIND
from guards.kube.fields import at, describe, items, mapping, text, whole
from guards.kube.ports import Object
from guards.parameters import KNOBS
from guards.shared.naming import RUN_KEPT, WORKFLOW_TEMPLATE
from guards.shared.stages import ROUNDS
from workflows.doctor.checks.argo import EXPORT, responsible
from workflows.doctor.controllers import Controller, config_map_of
from workflows.doctor.facts import Facts
from workflows.doctor.rows import Mark, Row, bad, good, unknown
from workflows.submission.workflow import APPLY

PINNED = {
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

WITHOUT_EFFECT = {
    "activeDeadlineSeconds",
    "automountServiceAccountToken",
    "daemon",
    "failFast",
    "retryStrategy",
    "serviceAccountName",
    "timeout",
    "container",
    "containerSet",
    "dag",
    "data",
    "http",
    "plugin",
    "resource",
    "annotations",
    "metadata",
    "name",
    "parallelism",
    "priorityClassName",
    "schedulerName",
}
"""Fields of Argo's `templateDefaults` that are harmless: the WorkflowTemplate overrides them, they apply to other
template types, or they cannot change a run's result.
"""

OFFLOAD = "ALWAYS_OFFLOAD_NODE_STATUS"
COMPRESSION = "WORKFLOW_COMPRESSION_ALGORITHM"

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


class Effect(NamedTuple):
    """What a setting of the workflow controller does to runs."""

    mark: Mark
    path: str
    """Where the setting is in the controller's ConfigMap, such as `artifactRepository.archiveLogs`."""
    description: str


def defaults(facts: Facts) -> Iterator[Row]:
    """Yield a row for each setting that affects runs, or one passing row if there is none."""
    controllers = responsible(facts)
    if not controllers:
        yield unknown("no Deployment runs a controller for the runs, so its settings are unknown")
        return

    controller = controllers[0]
    namespace, name = config_map_of(controller.deployment)
    spec = mapping(controller.section("workflowDefaults"), "spec")
    template = facts.get(WORKFLOW_TEMPLATE_KIND, facts.site.argo.namespace, WORKFLOW_TEMPLATE) or {}

    edit = f"kubectl -n {namespace} edit configmap {name}"
    effects = [*_check_controller(controller), *_check_workflow_defaults(spec, template)]
    rows = [Row(effect.mark, f"{effect.path} {effect.description}", edit) for effect in effects]
    rows += _check_environment(controller)

    # Every release that pins these fields also sets `onExit`, so a template without it is older.
    is_old_template = bool(template) and not text(template, "spec", "onExit")
    fields = sorted(PINNED & spec.keys())
    if is_old_template and fields:
        message = f"{describe(template)} is from an earlier release and inherits the default {', '.join(fields)}"
        rows.insert(0, bad(message, f"{EXPORT} && {APPLY}"))

    has_exit_handler = text(spec, "onExit") or mapping(spec, "hooks", "exit")
    note = "; the default exit handler does not run for rollouts" if has_exit_handler else ""
    yield from rows or [good(f"no setting in ConfigMap {namespace}/{name} changes an outcome or retention{note}")]


def _check_environment(controller: Controller) -> Iterator[Row]:
    """Flag Argo controller environment variables that keep the report step from reading a Workflow's `status.nodes`.

    ALWAYS_OFFLOAD_NODE_STATUS moves that field out of the Workflow. WORKFLOW_COMPRESSION_ALGORITHM can select a format
    other than gzip, which Argo uses once the Workflow exceeds 1 MiB.
    """
    metadata = controller.deployment["metadata"]
    unset = f"kubectl -n {metadata['namespace']} set env deployment/{metadata['name']}"
    if controller.variable(OFFLOAD) == "true":
        yield bad(f"{OFFLOAD} hides the steps from the report, so every run fails", f"{unset} {OFFLOAD}-")
    if controller.variable(COMPRESSION).lower() in ("zstd", "brotli"):
        yield unknown(f"{COMPRESSION} is not gzip, so a run above 1 MiB fails unreported", f"{unset} {COMPRESSION}-")


def _check_controller(controller: Controller) -> Iterator[Effect]:
    """Yield the effects of the ConfigMap's top-level settings: retention, parallelism, logs and restrictions."""
    if controller.setting("retentionPolicy") is not None:
        policy = controller.section("retentionPolicy")
        phases = [phase for phase in ("completed", "failed", "errored") if not whole(policy, phase)]
        if phases:
            yield Effect(
                Mark.BAD, "retentionPolicy", f"keeps no {' or '.join(phases)} Workflows, so their outcome is lost"
            )
        else:
            yield Effect(Mark.UNKNOWN, "retentionPolicy", f"can delete a run before {RUN_KEPT.days} days have passed")

    for name in ("parallelism", "namespaceParallelism"):
        if controller.setting(name):
            yield Effect(Mark.UNKNOWN, name, _CAN_QUEUE_RUNS)
    if controller.section("artifactRepository").get("archiveLogs"):
        yield Effect(Mark.UNKNOWN, "artifactRepository.archiveLogs", _NEEDS_ARTIFACT_REPOSITORY)

    restrictions = {str(key).lower(): value for key, value in controller.section("workflowRestrictions").items()}
    if restrictions.get("templatereferencing") == "Secure":
        yield Effect(Mark.UNKNOWN, "workflowRestrictions.templateReferencing", _ENDS_RUNS_ON_CHANGE)


def _check_workflow_defaults(spec: Object, template: Object) -> Iterator[Effect]:
    """Yield the effects of `workflowDefaults.spec`. `template` is the applied WorkflowTemplate, or empty."""
    effects = (
        *_check_spec(spec),
        *_check_name_clashes(spec, template),
        *_check_template_defaults(spec),
        *_check_rounds(spec, template),
    )
    for effect in effects:
        yield effect._replace(path=f"workflowDefaults.spec.{effect.path}")


def _check_spec(spec: Object) -> Iterator[Effect]:
    """Yield the effects of the defaults that apply to a Workflow as a whole."""
    if text(spec, "shutdown"):
        yield Effect(Mark.BAD, "shutdown", "stops every run")
    if whole(spec, "parallelism") == 0:
        yield Effect(Mark.BAD, "parallelism", _PREVENTS_STEPS)

    for name in sorted(mapping(spec, "hooks").keys() - {"exit"}):
        yield Effect(Mark.UNKNOWN, f"hooks.{name}", f"delays the report until it ends, and {_SEES_WRONG_STATUS}")
    if "status" in str(spec.get("metrics")):
        yield Effect(Mark.UNKNOWN, "metrics", _SEES_WRONG_STATUS)
    if spec.get("podDisruptionBudget") is not None:
        yield Effect(
            Mark.UNKNOWN, "podDisruptionBudget", "can block the drain that a step waits for in a self-managed cluster"
        )

    effects = {
        "synchronization": _CAN_QUEUE_RUNS,
        "archiveLogs": _NEEDS_ARTIFACT_REPOSITORY,
        "podSpecPatch": _NOT_EVALUATED,
    }
    for name, description in effects.items():
        if spec.get(name):
            yield Effect(Mark.UNKNOWN, name, description)


def _check_rounds(spec: Object, template: Object) -> Iterator[Effect]:
    """Report a problem if Argo's workflow defaults set `parallelism` to 1.

    In enforce mode, the pods that run hooks and show each machine's progress must run at the same time as the pod that
    supervises the rollout.
    """
    for path in (("parallelism",), ("templateDefaults", "parallelism")):
        if whole(spec, *path) == 1 and ROUNDS in _names_at(template, "spec", "templates"):
            yield Effect(Mark.BAD, ".".join(path), "is 1, so no round or hook can run beside its step; use 2 or more")


def _check_name_clashes(spec: Object, template: Object) -> Iterator[Effect]:
    """Flag templates and arguments in Argo's `workflowDefaults` whose names this tool also uses.

    Argo would merge such a template into this tool's step of the same name. Such an argument would override the exit
    handler's input of the same name.
    """
    for name in sorted(_names_at(spec, "templates") & _names_at(template, "spec", "templates")):
        yield Effect(Mark.BAD, f"templates[{name}]", "is merged into the step of the same name")
    for name in sorted(_names_at(spec, "arguments", "parameters") & {knob.name for knob in KNOBS if knob.own}):
        yield Effect(Mark.BAD, f"arguments.parameters[{name}]", "overrides the report's input of the same name")


def _names_at(owner: Object, *path: str) -> set[str]:
    return {text(entry, "name") for entry in items(owner, *path)}


def _check_template_defaults(spec: Object) -> Iterator[Effect]:
    """Yield the effects of `templateDefaults`, which Argo merges into every step."""
    step_defaults = mapping(spec, "templateDefaults")
    for name in sorted(map(str, step_defaults.keys() - WITHOUT_EFFECT)):
        if name in _FATAL_TEMPLATE_DEFAULTS:
            yield Effect(Mark.BAD, f"templateDefaults.{name}", _FATAL_TEMPLATE_DEFAULTS[name])
        else:
            yield Effect(Mark.UNKNOWN, f"templateDefaults.{name}", _NOT_EVALUATED)
    if whole(step_defaults, "parallelism") == 0:
        yield Effect(Mark.BAD, "templateDefaults.parallelism", _PREVENTS_STEPS)
    if at(step_defaults, "retryStrategy", "affinity") is not None:
        yield Effect(Mark.UNKNOWN, "templateDefaults.retryStrategy.affinity", "can leave a retried step without a Node")

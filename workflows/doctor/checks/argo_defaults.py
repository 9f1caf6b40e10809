"""Check for workflow controller settings that affect runs and that the WorkflowTemplate cannot override."""

from collections.abc import Iterator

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
    *("onExit", "ttlStrategy", "podGC", "artifactGC"),
    *("retryStrategy", "templateDefaults", "automountServiceAccountToken"),
}
"""The Workflow spec fields that our WorkflowTemplate sets explicitly, so that Argo's `workflowDefaults` do not apply.

A WorkflowTemplate exported by an earlier release still inherits them from `workflowDefaults`.
"""

WITHOUT_EFFECT = {
    *("activeDeadlineSeconds", "automountServiceAccountToken", "daemon", "failFast", "retryStrategy"),
    *("serviceAccountName", "timeout", "container", "containerSet", "dag", "data", "http", "plugin", "resource"),
    *("annotations", "metadata", "name", "parallelism", "priorityClassName", "schedulerName"),
}
"""Fields of Argo's `templateDefaults` that are harmless: the WorkflowTemplate overrides them, they apply to other
template types, or they cannot change a run's result.
"""

OFFLOAD, COMPRESSION = "ALWAYS_OFFLOAD_NODE_STATUS", "WORKFLOW_COMPRESSION_ALGORITHM"

_QUEUES = "can queue a run behind other Workflows; in watch mode machines then move unsupervised"
_NO_START = "prevents any step from starting"
_WRONG_STATUS = "can see workflow.status Succeeded for a failed run, because the exit handler decides the outcome"
_UPLOADS = "makes a step fail while the artifact repository is unavailable"
_SECURE = (
    "is Secure, so a change of the WorkflowTemplate ends every active or suspended run as Error, without a report; "
    "use Strict, or stop the runs before each sync (docs/compatibility.md)"
)
_NOT_EVALUATED = "changes the steps; doctor does not evaluate its effect"

Effect = tuple[Mark, str, str]
"""A finding about an Argo controller setting: its severity, the setting's path, and a description of its effect on
runs.
"""


def defaults(facts: Facts) -> Iterator[Row]:
    controllers = responsible(facts)
    if not controllers:
        yield unknown("no Deployment runs a controller for the runs, so its settings are unknown")
        return
    controller = controllers[0]
    namespace, name = config_map_of(controller.deployment)
    spec = mapping(controller.section("workflowDefaults"), "spec")
    template = facts.get(WORKFLOW_TEMPLATE_KIND, facts.site.argo.namespace, WORKFLOW_TEMPLATE) or {}
    rows = [
        Row(mark, f"{path} {effect}", f"kubectl -n {namespace} edit configmap {name}")
        for mark, path, effect in (*_of_controller(controller), *_of_workflow_defaults(spec, template))
    ]
    rows += _of_environment(controller)
    if template and not text(template, "spec", "onExit") and (fields := sorted(PINNED & spec.keys())):
        seen = f"{describe(template)} is from an earlier release and inherits the default {', '.join(fields)}"
        rows.insert(0, bad(seen, f"{EXPORT} && {APPLY}"))
    replaced = text(spec, "onExit") or mapping(spec, "hooks", "exit")
    note = "; the default exit handler does not run for rollouts" if replaced else ""
    yield from rows or [good(f"no setting in ConfigMap {namespace}/{name} changes an outcome or retention{note}")]


def _of_environment(controller: Controller) -> Iterator[Row]:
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


def _of_controller(controller: Controller) -> Iterator[Effect]:
    if controller.setting("retentionPolicy") is not None:
        policy = controller.section("retentionPolicy")
        if never := [phase for phase in ("completed", "failed", "errored") if not whole(policy, phase)]:
            yield Mark.BAD, "retentionPolicy", f"keeps no {' or '.join(never)} Workflows, so their outcome is lost"
        else:
            yield Mark.UNKNOWN, "retentionPolicy", f"can delete a run before {RUN_KEPT.days} days have passed"
    for name in ("parallelism", "namespaceParallelism"):
        if controller.setting(name):
            yield Mark.UNKNOWN, name, _QUEUES
    if controller.section("artifactRepository").get("archiveLogs"):
        yield Mark.UNKNOWN, "artifactRepository.archiveLogs", _UPLOADS
    restrictions = {str(key).lower(): value for key, value in controller.section("workflowRestrictions").items()}
    if restrictions.get("templatereferencing") == "Secure":
        yield Mark.UNKNOWN, "workflowRestrictions.templateReferencing", _SECURE


def _of_workflow_defaults(spec: Object, template: Object) -> Iterator[Effect]:
    found = (*_of_spec(spec), *_name_clashes(spec, template), *_of_steps(spec), *_of_rounds(spec, template))
    for mark, path, effect in found:
        yield mark, f"workflowDefaults.spec.{path}", effect


def _of_spec(spec: Object) -> Iterator[Effect]:
    if text(spec, "shutdown"):
        yield Mark.BAD, "shutdown", "stops every run"
    if whole(spec, "parallelism") == 0:
        yield Mark.BAD, "parallelism", _NO_START
    for name in sorted(mapping(spec, "hooks").keys() - {"exit"}):
        yield Mark.UNKNOWN, f"hooks.{name}", f"delays the report until it ends, and {_WRONG_STATUS}"
    if "status" in str(spec.get("metrics")):
        yield Mark.UNKNOWN, "metrics", _WRONG_STATUS
    if spec.get("podDisruptionBudget") is not None:
        yield Mark.UNKNOWN, "podDisruptionBudget", "can block the drain that a step waits for in a self-managed cluster"
    effects = {"synchronization": _QUEUES, "archiveLogs": _UPLOADS, "podSpecPatch": _NOT_EVALUATED}
    yield from ((Mark.UNKNOWN, name, effect) for name, effect in effects.items() if spec.get(name))


def _of_rounds(spec: Object, template: Object) -> Iterator[Effect]:
    """Report a problem if Argo's workflow defaults set `parallelism` to 1.

    In enforce mode, the pods that run hooks and show each machine's progress must run at the same time as the pod that
    supervises the rollout.
    """
    for path in (("parallelism",), ("templateDefaults", "parallelism")):
        if whole(spec, *path) == 1 and ROUNDS in _names(template, "spec", "templates"):
            yield Mark.BAD, ".".join(path), "is 1, so no round or hook can run beside its step; use 2 or more"


def _name_clashes(spec: Object, template: Object) -> Iterator[Effect]:
    """Flag templates and arguments in Argo's `workflowDefaults` whose names this tool also uses.

    Argo would merge such a template into this tool's step of the same name. Such an argument would override the exit
    handler's input of the same name.
    """
    for name in sorted(_names(spec, "templates") & _names(template, "spec", "templates")):
        yield Mark.BAD, f"templates[{name}]", "is merged into the step of the same name"
    for name in sorted(_names(spec, "arguments", "parameters") & {knob.name for knob in KNOBS if knob.own}):
        yield Mark.BAD, f"arguments.parameters[{name}]", "overrides the report's input of the same name"


def _names(owner: Object, *path: str) -> set[str]:
    return {text(each, "name") for each in items(owner, *path)}


def _of_steps(spec: Object) -> Iterator[Effect]:
    steps = mapping(spec, "templateDefaults")
    fatal = {"memoize": "reuses the result of an earlier run", "inputs": "adds inputs that the steps reject"}
    for name in sorted(map(str, steps.keys() - WITHOUT_EFFECT)):
        yield Mark.BAD if name in fatal else Mark.UNKNOWN, f"templateDefaults.{name}", fatal.get(name, _NOT_EVALUATED)
    if whole(steps, "parallelism") == 0:
        yield Mark.BAD, "templateDefaults.parallelism", _NO_START
    if at(steps, "retryStrategy", "affinity") is not None:
        yield Mark.UNKNOWN, "templateDefaults.retryStrategy.affinity", "can leave a retried step without a Node"

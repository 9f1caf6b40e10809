"""Check for workflow controller settings that affect runs and that the WorkflowTemplate cannot override.

A setting that is known to break runs fails the check. One that only may is a warning. Several concern the report: the
exit handler that reads the steps' results from the Workflow and sets the run's outcome.
"""

from collections.abc import Iterator

from guards.kube.access import WORKFLOW_TEMPLATE_KIND
from guards.kube.fields import describe_object, get_dict, get_int, get_str
from guards.kube.ports import Object
from guards.shared.naming import RUN_RETENTION, WORKFLOW_TEMPLATE
from workflows.doctor.checks.argo import EXPORT_COMMAND, find_responsible_controllers
from workflows.doctor.controllers import ArgoController, config_map_of
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.rows import ResultRow, Severity, failure_row, good, warning_row
from workflows.doctor.workflow_defaults import (
    CAN_QUEUE_RUNS,
    NEEDS_ARTIFACT_REPOSITORY,
    SettingEffect,
    find_default_effects,
)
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

OFFLOAD_VARIABLE = "ALWAYS_OFFLOAD_NODE_STATUS"
COMPRESSION_VARIABLE = "WORKFLOW_COMPRESSION_ALGORITHM"
_ENDS_RUNS_ON_CHANGE = (
    "is Secure, so a change of the WorkflowTemplate freezes every active run, or ends it without a report; "
    "use Strict, or stop the runs before each sync (docs/compatibility.md)"
)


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

    setting_rows = []
    for effect in (*_find_controller_effects(controller), *find_default_effects(spec, template)):
        message = f"{effect.path} {effect.description}"
        setting_rows.append(ResultRow(effect.severity, message, controller.format_edit_command(effect.path)))
    environment_rows = list(_check_environment(controller))
    rows = [*_check_inherited_fields(spec, template), *setting_rows, *environment_rows]

    message = f"no setting in ConfigMap {namespace}/{name} changes an outcome or retention"
    if get_str(spec, "onExit") or get_dict(spec, "hooks", "exit"):
        message += "; the default exit handler does not run for rollouts"
    yield from rows or [good(message)]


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
    with_helm = "# with Helm, edit the value controller.extraEnv"
    if controller.get_env_var(OFFLOAD_VARIABLE) == "true":
        message = f"{OFFLOAD_VARIABLE} hides the steps from the report, so every run fails"
        yield failure_row(message, f"{unset} {OFFLOAD_VARIABLE}-  {with_helm}")
    if controller.get_env_var(COMPRESSION_VARIABLE).lower() in ("zstd", "brotli"):
        message = f"{COMPRESSION_VARIABLE} is not gzip, so a run above 1 MiB fails unreported"
        yield warning_row(message, f"{unset} {COMPRESSION_VARIABLE}-  {with_helm}")


def _find_controller_effects(controller: ArgoController) -> Iterator[SettingEffect]:
    """Yield the effects of the ConfigMap's top-level settings: retention, parallelism, logs and restrictions."""
    if controller.get_setting("retentionPolicy") is not None:
        policy = controller.get_config_section("retentionPolicy")
        phases = [phase for phase in ("completed", "failed", "errored") if not get_int(policy, phase)]
        if phases:
            effect = f"keeps no {' or '.join(phases)} Workflows, so their outcome is lost"
            yield SettingEffect(Severity.BAD, "retentionPolicy", effect)
        else:
            effect = f"can delete a run before {RUN_RETENTION.days} days have passed"
            yield SettingEffect(Severity.UNKNOWN, "retentionPolicy", effect)

    for name in ("parallelism", "namespaceParallelism"):
        if controller.get_setting(name):
            yield SettingEffect(Severity.UNKNOWN, name, CAN_QUEUE_RUNS)
    if controller.get_config_section("artifactRepository").get("archiveLogs"):
        yield SettingEffect(Severity.UNKNOWN, "artifactRepository.archiveLogs", NEEDS_ARTIFACT_REPOSITORY)

    # Argo ignores the case of these keys.
    restrictions = {
        str(key).lower(): value for key, value in controller.get_config_section("workflowRestrictions").items()
    }
    if restrictions.get("templatereferencing") == "Secure":
        yield SettingEffect(Severity.UNKNOWN, "workflowRestrictions.templateReferencing", _ENDS_RUNS_ON_CHANGE)

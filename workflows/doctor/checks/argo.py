"""Check Argo's workflow controller: that one picks up the runs, and that its settings do not break them.

A cluster can have several Argo controllers. Each may be restricted to one namespace, and handles only the Workflows
that are labelled with its instance ID. If none is responsible for a run, the run never starts and reports no error. So
everything that starts runs must carry the configured ID too.

The WorkflowTemplate cannot override some of the controller's settings. One that is known to break runs fails the check,
and one that only may is a warning. Several concern the report: the exit handler that reads the steps' results from the
Workflow and sets the run's outcome.
"""

from collections.abc import Iterator
from typing import NamedTuple

from guards.kube.access import CRON_WORKFLOW, WORKFLOW, WORKFLOW_TEMPLATE_KIND
from guards.kube.errors import KubeError
from guards.kube.fields import describe_object, get_dict, get_int, get_label, get_list, get_str
from guards.kube.ports import Object
from guards.shared.messages.cli_hints import INSTALL_COMMAND, INSTALL_HINT
from guards.shared.naming import BACKSTOP_NAME, INSTANCE_LABEL, RUN_RETENTION, WORKFLOW_TEMPLATE
from workflows.doctor.checks.programs import check_release, find_deployments
from workflows.doctor.controllers import CONTROLLER_IMAGE, ArgoController, config_map_of, managed_namespace
from workflows.doctor.expected import trigger_objects
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import CONFIG_MAP, SENSOR
from workflows.doctor.rows import ResultRow, Severity, failure_row, good, warning_row
from workflows.doctor.workflow_defaults import (
    CAN_QUEUE_RUNS,
    NEEDS_ARTIFACT_REPOSITORY,
    SettingEffect,
    find_default_effects,
)

_OFFLOAD_VARIABLE = "ALWAYS_OFFLOAD_NODE_STATUS"
_COMPRESSION_VARIABLE = "WORKFLOW_COMPRESSION_ALGORITHM"
_ENDS_RUNS_ON_CHANGE = (
    "is Secure, so a change of the WorkflowTemplate freezes every active run, or ends it without a report; "
    "use Strict, or stop the runs before each sync (docs/compatibility.md)"
)


def check_controller(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Check the version and readiness of the controller that is responsible for the runs."""
    served_version = facts.served_version(WORKFLOW)
    responsible = [controller.deployment for controller in find_responsible_controllers(facts)]
    if responsible:
        yield from _check_responsible(responsible, served_version)
    elif find_deployments(facts, CONTROLLER_IMAGE):
        yield _report_no_controller(facts)
    else:
        yield check_release([], CONTROLLER_IMAGE, served_version)


def _check_responsible(deployments: list[Object], served_version: str) -> list[ResultRow]:
    """Return the problems of the controllers that pick up the runs, or else one pass."""
    release_row = check_release(deployments, CONTROLLER_IMAGE, served_version)
    ready_names = [describe_object(deployment) for deployment in deployments if _is_ready(deployment)]

    problems = []
    if release_row.severity is not Severity.GOOD:
        problems.append(release_row)
    if release_row.severity is not Severity.BAD and len(ready_names) > 1:
        message = f"{' and '.join(ready_names)} all pick up the runs; separate controllers do not share mutexes"
        problems.append(warning_row(message))
    return problems or [release_row]


def _report_no_controller(facts: DoctorFacts) -> ResultRow:
    """Return the failure that says why each running controller ignores the runs."""
    argo = facts.site.argo
    run_settings = f"argo.namespace {argo.namespace} and {_describe_instance(argo.instance_id, 'argo.instanceID')}"
    reasons = []
    for deployment in find_deployments(facts, CONTROLLER_IMAGE):
        reasons.append(f"{describe_object(deployment)} {_why_it_ignores_runs(facts, deployment)}")
    message = f"no controller picks up runs with {run_settings}: {'; '.join(reasons)}"
    return failure_row(message, f"edit argo in rollout.yaml, then {INSTALL_HINT}")


def find_responsible_controllers(facts: DoctorFacts) -> list[ArgoController]:
    """Return the workflow controllers that pick up the runs, ready ones first.

    Raises KubeError if none is found and some controller's settings could not be read.
    """
    controllers = []
    errors = []
    for deployment in sorted(find_deployments(facts, CONTROLLER_IMAGE), key=_is_ready, reverse=True):
        try:
            if not _why_it_ignores_runs(facts, deployment):
                controllers.append(_read_controller(facts, deployment))
        except KubeError as error:
            errors.append(error)
    if errors and not controllers:
        raise errors[0]
    return controllers


def _is_ready(deployment: Object) -> bool:
    return bool(get_int(deployment, "status", "readyReplicas"))


def _read_controller(facts: DoctorFacts, deployment: Object) -> ArgoController:
    return ArgoController(deployment, facts.get(CONFIG_MAP, *config_map_of(deployment)) or {})


def _why_it_ignores_runs(facts: DoctorFacts, deployment: Object) -> str:
    """Return why this Argo workflow controller would ignore the runs, or "" if it would pick them up.

    Its ConfigMap is not read if its command-line flags already restrict it to another namespace.
    """
    argo = facts.site.argo
    namespace = managed_namespace(deployment) or _read_controller(facts, deployment).watched_namespace
    if namespace and namespace != argo.namespace:
        return f"watches only namespace {namespace}"

    instance_id = _read_controller(facts, deployment).instance_id
    configured_id = argo.instance_id or ""
    if instance_id != configured_id:
        return f"has {_describe_instance(instance_id, 'instanceID')}"
    return ""


def _describe_instance(instance_id: str | None, key: str) -> str:
    return f"{key} {instance_id}" if instance_id else f"no {key}"


class _WorkflowSource(NamedTuple):
    """An applied object from which Workflows are started."""

    owner: Object
    manifest: Object  # carries the instance ID: the owner itself, or the Workflow inside a Sensor's trigger


def check_instance_labels(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Check that the applied WorkflowTemplate, Sensors and CronWorkflow carry the configured Argo instance ID."""
    configured = facts.site.argo.instance_id
    configured_text = _describe_instance(configured, "argo.instanceID")
    sources = list(_find_workflow_sources(facts))
    mismatches = []
    for source in sources:
        applied = get_label(source.manifest, INSTANCE_LABEL)
        if applied != configured:
            applied_text = _describe_instance(applied, "instance ID")
            message = f"{describe_object(source.owner)} has {applied_text}, rollout.yaml {configured_text}"
            mismatches.append(failure_row(message, INSTALL_COMMAND))

    yield from dict.fromkeys(mismatches)  # the triggers of one Sensor give the same row
    if sources and not mismatches:
        yield good(configured_text)


def _find_workflow_sources(facts: DoctorFacts) -> Iterator[_WorkflowSource]:
    """Yield the applied WorkflowTemplate, each trigger of a Sensor, and the backstop's CronWorkflow."""
    site = facts.site
    if template := facts.get(WORKFLOW_TEMPLATE_KIND, site.argo.namespace, WORKFLOW_TEMPLATE):
        yield _WorkflowSource(owner=template, manifest=template)

    if site.events.enabled:
        sensor_names = [name for kind, name in trigger_objects(site) if kind is SENSOR]
        for name in sensor_names:
            sensor = facts.get(SENSOR, site.trigger_namespace, name) or {}
            for trigger in get_list(sensor, "spec", "triggers"):
                workflow = get_dict(trigger, "template", "k8s", "source", "resource")
                yield _WorkflowSource(owner=sensor, manifest=workflow)

    if site.backstop_mode:
        cron = facts.get(CRON_WORKFLOW, site.argo.namespace, BACKSTOP_NAME)
        if cron:
            yield _WorkflowSource(owner=cron, manifest=cron)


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
    rows = [*setting_rows, *environment_rows]
    if template and get_str(spec, "onExit") and not get_str(template, "spec", "onExit"):
        message = f"{describe_object(template)} has no exit handler, so runs inherit the default onExit"
        rows.append(failure_row(message, INSTALL_COMMAND))

    message = f"no setting in ConfigMap {namespace}/{name} changes an outcome or retention"
    if get_str(spec, "onExit") or get_dict(spec, "hooks", "exit"):
        message += "; the default exit handler does not run for rollouts"
    yield from rows or [good(message)]


def _check_environment(controller: ArgoController) -> Iterator[ResultRow]:
    """Flag Argo controller environment variables that keep the report step from reading a Workflow's `status.nodes`.

    ALWAYS_OFFLOAD_NODE_STATUS moves that field out of the Workflow. WORKFLOW_COMPRESSION_ALGORITHM can select a format
    other than gzip, which Argo uses once the Workflow exceeds 1 MiB.
    """
    metadata = controller.deployment["metadata"]
    # `kubectl set env ... NAME-` removes a variable.
    unset = f"kubectl -n {metadata['namespace']} set env deployment/{metadata['name']}"
    with_helm = "# with Helm, edit the value controller.extraEnv"
    if controller.get_env_var(_OFFLOAD_VARIABLE) == "true":
        message = f"{_OFFLOAD_VARIABLE} hides the steps from the report, so every run fails"
        yield failure_row(message, f"{unset} {_OFFLOAD_VARIABLE}-  {with_helm}")
    if controller.get_env_var(_COMPRESSION_VARIABLE).lower() in ("zstd", "brotli"):
        message = f"{_COMPRESSION_VARIABLE} is not gzip, so a run above 1 MiB fails unreported"
        yield warning_row(message, f"{unset} {_COMPRESSION_VARIABLE}-  {with_helm}")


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

    restrictions = {}
    for key, value in controller.get_config_section("workflowRestrictions").items():
        restrictions[str(key).lower()] = value  # Argo ignores the case of these keys
    if restrictions.get("templatereferencing") == "Secure":
        yield SettingEffect(Severity.UNKNOWN, "workflowRestrictions.templateReferencing", _ENDS_RUNS_ON_CHANGE)

"""Argo templates for the workflow's steps, each of which runs `python -m guards VERB` with its parameters as data.

Argo writes `source`, a JSON list of names and values, to a file and passes its path to the command. No parameter is
ever interpolated into a program or a command line.

`build_step_template` chooses a step's inputs, Secrets and retries, and passes them to `build_guards_script`, which
describes the container. A step returns its results as files in `OUTPUTS_FOLDER`, which `file_output` declares to Argo.

Every Secret volume is optional. Kubernetes would not start a pod whose required Secret is missing, and the step could
then not report the problem. A check without its Secret fails, and the run can still replace a broken machine.

The input `contract` is the version of the interface between the WorkflowTemplate and the image.
"""

from collections.abc import Iterable
from typing import Any

from hera.workflows import Artifact, EmptyDirVolume, NoneArchiveStrategy, Resources, RetryStrategy, SecretVolume, models
from hera.workflows.env import FieldEnv
from hera.workflows.parameter import Parameter
from hera.workflows.script import Script as HeraScript
from hera.workflows.script import ScriptConstructor

from guards.exits import RETRIED_IN_A_FAILED_POD
from guards.kube.capi.control_planes.registry import ADAPTERS
from guards.parameters import CONTRACT, KNOBS, SCOPES, USER_PARAMETER_SPECS
from guards.shared.argo.stages import MACHINE_WEIGHT
from guards.shared.argo.step_names import ASKS_ETCD_OUTPUT, WAIT_STEP
from guards.shared.check_specs import SECRETS_FOLDER
from guards.shared.drain import DRAIN_SECRET
from guards.shared.naming import HOSTS_FOLDER, NOTIFY_FOLDER, TALOS_FOLDER, settings_configmap_name
from guards.shared.parameter_specs import ENV_PREFIX
from guards.shared.workload_access import KUBECONFIGS_SECRET
from workflows.manifests import checks, settings
from workflows.manifests.argo.isolated import Script, display_name_annotation
from workflows.manifests.metadata import REMEDIATOR_ACCOUNT
from workflows.manifests.pod_security import restricted_container_context, restricted_pod_context
from workflows.manifests.settings import format_site_values
from workflows.site import Site
from workflows.site.cluster_parameters import drains_nodes

OUTPUTS_FOLDER = "/tmp/outputs"  # noqa: S108 - in the pod, an emptyDir
FIXED_STEP_INPUTS = {
    "contract": CONTRACT,
    "workflowName": "{{workflow.name}}",
    "workflowNamespace": "{{workflow.namespace}}",
    "workflowUid": "{{workflow.uid}}",
}
"""The step parameters that the WorkflowTemplate fills in itself. The pod's Node name comes from the downward API."""
CLUSTER_INPUTS = {key: f"{{{{workflow.parameters.{key}}}}}" for key in ("clusterName", "clusterNamespace")}

_RETRIED_EXIT_CODES = ", ".join(str(int(code)) for code in RETRIED_IN_A_FAILED_POD)

STEP_RETRY_STRATEGY = RetryStrategy(
    limit="50",  # without a limit Argo ignores the backoff
    retry_policy="Always",
    expression=f"lastRetry.status == 'Error' || asInt(lastRetry.exitCode) in [{_RETRIED_EXIT_CODES}]",
    backoff=models.Backoff(duration="5s", factor=models.IntOrString(root="2"), cap="2m"),
)
"""Argo's retry strategy for lost pods and interrupted steps. A step that deliberately fails is never retried."""

INITIAL_PROGRESS: dict[str, Any] = {"annotations": {"workflows.argoproj.io/progress": f"0/{MACHINE_WEIGHT}"}}
"""Arguments for a Script whose pod reports one machine still to do, until it publishes its real progress.

Argo computes a Workflow's progress from the pods that exist so far. Every pod that may be the only running one
needs this annotation, or the run would look almost complete.
"""


class _GuardsConstructor(ScriptConstructor):
    """Makes a Script run `python -m guards VERB`, so that the step image does not need Hera."""

    def generate_source(self, instance: HeraScript) -> str:
        return "{{inputs.parameters}}"

    def transform_template_post_build(self, instance: HeraScript, template: models.Template) -> models.Template:
        """Set the name shown in the Argo UI: the title, or the name if the title is empty. None sets nothing."""
        title = getattr(instance, "title", "")
        if title is not None:  # without a name, the exit handler would be shown as `<workflow>.onExit`
            template.annotations = display_name_annotation(title or str(instance.name))
        return template


def build_step_template(  # noqa: PLR0913 - one switch for each kind of Secret
    site: Site,
    verb: str,
    *outputs: Parameter | Artifact,
    may_remediate: bool = False,
    runs_checks: bool = False,
    notifies: bool = True,
    is_retried: bool = True,
    **script_options: Any,
) -> Script:
    """Return the Argo template of the step that runs `python -m guards VERB`.

    - `may_remediate`: the step gets the remediation ServiceAccount and credentials, if remediation is enabled.
    - `runs_checks`: it mounts the Secrets of the health checks and preconditions. `may_remediate` implies this,
      and preflight always gets those of the preconditions.
    - `notifies`: it mounts the notification Secrets.
    - `is_retried`: Argo starts it again after a lost pod or an interruption.

    Further keyword arguments go to Hera's Script.
    """
    remediates = may_remediate and site.remediation.enabled
    volumes: list[EmptyDirVolume | SecretVolume] = [_build_tmp_volume()]
    if remediates:  # a cluster without credentials in this Secret gets no remediation
        volumes.append(_secret_volume("talos", TALOS_FOLDER, site.remediation.talos_secret))
    if notifies:
        volumes += _build_notification_volumes(site)
    if may_remediate or runs_checks or verb == "preflight":
        volumes += _build_check_volumes(site, verb)
    if verb in (*SCOPES, "report") and any(drains_nodes(site, cluster) for cluster in site.clusters):
        volumes.append(_secret_volume("drain", f"{SECRETS_FOLDER}/{DRAIN_SECRET}", DRAIN_SECRET))

    return build_guards_script(
        site,
        verb,
        inputs=_build_inputs(site),
        outputs=[*outputs, file_output("events", default="[]")],
        volumes=volumes,
        service_account_name=REMEDIATOR_ACCOUNT if remediates else None,
        retry_strategy=STEP_RETRY_STRATEGY if is_retried else None,
        **script_options,
    )


def build_guards_script(site: Site, verb: str, inputs: list[Parameter], **script_options: Any) -> Script:
    """Return a Script that runs `python -m guards VERB` in an unprivileged, read-only container.

    `script_options` go to Hera's Script. They may replace the default `name` and `volumes`.
    """
    script_options.setdefault("name", verb)
    script_options.setdefault("volumes", [_build_tmp_volume()])
    return Script(
        constructor=_GuardsConstructor(),
        command=["python", "-m", "guards", verb],
        inputs=inputs,
        image=site.image.reference,
        image_pull_policy="IfNotPresent",
        env=[FieldEnv(name=f"{ENV_PREFIX}NODE_NAME", field_path="spec.nodeName")],
        resources=_resources(site),
        security_context=models.SecurityContext.model_validate(
            restricted_container_context() | {"readOnlyRootFilesystem": True}
        ),
        **script_options,
    )


def _resources(site: Site) -> Resources:
    requests = site.pod_template.resources.requests
    limits = site.pod_template.resources.limits
    return Resources(
        cpu_request=requests.cpu, memory_request=requests.memory, cpu_limit=limits.cpu, memory_limit=limits.memory
    )


def shared_pod_settings(site: Site) -> dict[str, Any]:
    """Return the Hera arguments that all our pods share: scheduling, pull Secrets and a restricted security context."""
    pod_template = site.pod_template
    # A self-managed cluster may be replacing the Node that a step runs on, so leave a lost Node early.
    tolerations = [_brief_toleration("not-ready"), _brief_toleration("unreachable")]
    for entry in pod_template.tolerations:
        tolerations.append(models.Toleration.model_validate(entry.model_dump(by_alias=True)))
    return {
        "node_selector": pod_template.node_selector or None,
        "image_pull_secrets": [secret.name for secret in pod_template.image_pull_secrets] or None,
        "pod_priority_class_name": pod_template.priority_class_name,
        "security_context": models.PodSecurityContext.model_validate(restricted_pod_context()),
        "tolerations": tolerations,
    }


def _brief_toleration(state: str) -> models.Toleration:
    key = f"node.kubernetes.io/{state}"
    return models.Toleration(key=key, operator="Exists", effect="NoExecute", toleration_seconds=30)


def file_output(name: str, default: str) -> Parameter:
    """Return an output parameter read from a file.

    `default` applies if the step did not write it, since Argo would otherwise fail a reference to it.
    """
    return Parameter(name=name, value_from=models.ValueFrom(path=f"{OUTPUTS_FOLDER}/{name}", default=default))


def summary_output() -> Parameter:
    return file_output("summary", default="no summary: the step ended before it could write one")


def timeline_output() -> Parameter:
    """Return the `timeline` output parameter, which holds a shortened copy of the step's log.

    It is stored in the Workflow, so it survives the replacement of the machine that ran the pod.
    """
    return file_output("timeline", "no timeline: the step ended before it could write one")


def as_global_output(result: Parameter) -> Parameter:
    """Also publish a step's output parameter as a global output of the Workflow."""
    result.global_name = result.name
    return result


def timeline_artifact() -> Artifact:
    """Return the Argo artifact that stores a run's timeline, so that it outlives the Workflow.

    It is stored as a plain file instead of a tarball, so that a browser can display it.
    """
    return Artifact(name="report", path=f"{OUTPUTS_FOLDER}/timeline", archive=NoneArchiveStrategy(), optional=True)


def _build_inputs(site: Site) -> list[Parameter]:
    """Return the input parameters of a step's Argo template.

    Every parameter has its value set in the template, not by a calling step. This keeps the step safe if a user submits
    it directly as the Workflow's entrypoint.
    """
    run_parameters = {spec.name: f"{{{{workflow.parameters.{spec.name}}}}}" for spec in USER_PARAMETER_SPECS}
    values = run_parameters | FIXED_STEP_INPUTS
    inputs = {name: Parameter(name=name, value=value) for name, value in values.items()}

    if settings.needs_config_maps(site):
        for name, default in settings.fallback_inputs(site).items():
            inputs[name] = _config_map_input(name, default)
    elif inline_settings := format_site_values(site):
        inputs["siteValues"] = Parameter(name="siteValues", value=inline_settings)

    # KNOBS lists all step parameters, and sets their order.
    return [inputs[spec.name] for spec in KNOBS if spec.name in inputs]


def _config_map_input(key: str, default: str) -> Parameter:
    """Return a step input parameter that Argo fills from this key of the cluster's settings ConfigMap."""
    name = settings_configmap_name("{{workflow.parameters.clusterNamespace}}", "{{workflow.parameters.clusterName}}")
    source = models.ValueFrom(config_map_key_ref=models.ConfigMapKeySelector(name=name, key=key), default=default)
    return Parameter(name=key, value_from=source)


def _build_tmp_volume() -> EmptyDirVolume:
    """Return /tmp, in memory: a Talos key may pass through it. A step writes about 100 KiB at most."""
    return EmptyDirVolume(name="tmp", mount_path="/tmp", medium="Memory", size_limit=models.Quantity(root="16Mi"))  # noqa: S108 - in the pod


def _build_notification_volumes(site: Site) -> list[SecretVolume]:
    secrets = site.notify_secrets
    if len(secrets) > settings.MAX_MOUNTED_SECRETS:
        secrets = ("{{inputs.parameters.notifySecret}}",)  # only the Secret of the run's own cluster
    return _secret_volumes("notify", NOTIFY_FOLDER, secrets)


def _build_check_volumes(site: Site, verb: str) -> list[SecretVolume]:
    """Return the volumes of the Secrets of the health checks and preconditions."""
    names = checks.required_secret_names(site, include_checks=verb != "preflight")
    if site.enforced:
        # Mounted even if no check uses it, so that runs can read Node heartbeats after `connect` without a new export.
        names = sorted({*names, KUBECONFIGS_SECRET})
    volumes = _secret_volumes("checks", SECRETS_FOLDER, names)
    talos_secret = site.remediation.talos_secret
    if site.hosts.reboot_freed:  # the `hosts` precondition asks the hosts who they are
        volumes.append(_secret_volume("hosts", HOSTS_FOLDER, talos_secret))
    elif conditions := _conditions_for_asking_etcd(site, verb):
        # Any other run names a Secret that does not exist.
        choice = f"{' || '.join(conditions)} ? '{talos_secret}' : 'capi-rollout-no-secret'"
        volumes.append(_secret_volume("hosts", HOSTS_FOLDER, f"{{{{={choice}}}}}"))
    return volumes


def _conditions_for_asking_etcd(site: Site, verb: str) -> list[str]:
    """Return Argo expressions, each of which is true in a run in which this step needs the Talos credential."""
    providers = {adapter.provider for cluster in site.enforced for adapter in site.adapters_of(cluster)}
    adapters = [adapter for adapter in ADAPTERS if adapter.provider in providers]  # at all API versions
    conditions = []
    if verb in ("preflight", "control-plane") and any(adapter.uses_talos for adapter in adapters):
        conditions.append("inputs.parameters.replaceMachine != ''")
    if verb in (*SCOPES, WAIT_STEP) and any(adapter.gates_remediation for adapter in adapters):
        conditions.append(f"workflow.outputs?.parameters?.{ASKS_ETCD_OUTPUT} == '1'")
    return conditions


def guard_volumes(site: Site) -> list[EmptyDirVolume | SecretVolume]:
    """Return the volumes with which a user's step evaluates the health checks."""
    return [_build_tmp_volume(), *_secret_volumes("checks", SECRETS_FOLDER, checks.check_secret_names(site))]


def backstop_volumes(
    url_secrets: Iterable[str], kubeconfig_secrets: Iterable[str], talos_secrets: Iterable[str]
) -> list[EmptyDirVolume | SecretVolume]:
    return [
        _build_tmp_volume(),
        *_secret_volumes("notify", NOTIFY_FOLDER, url_secrets),
        *_secret_volumes("checks", SECRETS_FOLDER, kubeconfig_secrets),
        *_secret_volumes("talos", TALOS_FOLDER, talos_secrets),
    ]


def _secret_volumes(prefix: str, folder: str, secrets: Iterable[str]) -> list[SecretVolume]:
    """Return a volume for each Secret, named PREFIX-1, PREFIX-2 and so on, and mounted at FOLDER/SECRET."""
    volumes = []
    for number, name in enumerate(secrets, start=1):
        volumes.append(_secret_volume(f"{prefix}-{number}", f"{folder}/{name}", name))
    return volumes


def _secret_volume(name: str, path: str, secret: str) -> SecretVolume:
    return SecretVolume(
        name=name, mount_path=path, read_only=True, secret_name=secret, default_mode=0o440, optional=True
    )

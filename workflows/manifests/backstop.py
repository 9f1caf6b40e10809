"""The backstop: a CronWorkflow that looks every ten minutes for a rollout that lacks a run.

It compares each Cluster with the cluster's Lease, which says what the last run was asked to do and why it ended. Each
execution of the CronWorkflow is called a *pass*. A pass can end with a *ping*: a request to an outside monitoring
service, which raises an alarm if the pings stop.

The CronWorkflow calls a WorkflowTemplate, so that it also works with `templateReferencing: Strict`. Its exit handler
does nothing, because Argo exempts those from the deadline.
"""

from collections.abc import Sequence
from datetime import timedelta
from itertools import chain

from hera.workflows import models
from hera.workflows.parameter import Parameter

from guards.kube.access import TALOS_CONTROL_PLANE
from guards.parameters import CONTRACT
from guards.shared.check_specs import ObjectCheck
from guards.shared.naming import BACKSTOP_NAME, instance_labels
from guards.shared.workload_access import KUBECONFIGS_SECRET
from guards.subcommand_parameters import MAY_PING_OUTPUT, NO_CONTROL_PLANES, BackstopStarts
from workflows.manifests.argo.isolated import CronWorkflow, Script, Step, Steps, WorkflowTemplate, isolate_hera_context
from workflows.manifests.argo.key_order import move_name_keys_first, sort_for_reading
from workflows.manifests.argo.pinning import pin_workflow_defaults
from workflows.manifests.argo.steps import (
    backstop_volumes,
    build_guards_script,
    file_output,
    shared_pod_settings,
    summary_output,
)
from workflows.manifests.metadata import PART_OF_LABELS, Manifest
from workflows.manifests.settings import MAX_MOUNTED_SECRETS
from workflows.manifests.sizes import MAX_OBJECT_BYTES, assign_batch_names, describe_exceeded_limit, split_by_size
from workflows.site import Cluster, Site
from workflows.site.check_levels import collect_cluster_checks

_RETENTION_SECONDS = 24 * 60 * 60  # of a finished pass's Workflow
_PASS_INTERVAL_MINUTES = 10  # also the deadline of each pass

_PARALLEL_ENTRYPOINT = "all"
_BACKSTOP_COMMAND = "backstop"
_PING_STEP = "backstop-ping"
_STARTS_BY_MODE: dict[bool | str, BackstopStarts] = {
    "notify": BackstopStarts.NOTHING,
    "continue": BackstopStarts.CONTINUE,
    "all": BackstopStarts.ALL,
}
CLUSTERS_PER_STEP = 100
"""Their names must fit into the environment variable with the step's inputs, and the step must end in ten minutes."""


@isolate_hera_context
def workflow_template(site: Site) -> Manifest:
    """Return the backstop's WorkflowTemplate. It has one step, or parallel ones for a large fleet."""
    cluster_batches = _batch_clusters(site)
    with WorkflowTemplate(
        name=BACKSTOP_NAME,
        namespace=site.argo.namespace,
        labels=PART_OF_LABELS | instance_labels(site.argo.instance_id),
        annotations={
            "workflows.argoproj.io/title": "CAPI rollout backstop",
            "workflows.argoproj.io/description": "Starts the runs that are due, and announces what waits.",
        },
        entrypoint=_BACKSTOP_COMMAND if len(cluster_batches) == 1 else _PARALLEL_ENTRYPOINT,
        service_account_name=BACKSTOP_NAME,
        active_deadline_seconds=_PASS_INTERVAL_MINUTES * 60,
        **shared_pod_settings(site),
    ) as template:
        if len(cluster_batches) == 1:  # constructing a Script in this context adds it to the template
            _build_step(site, _BACKSTOP_COMMAND, cluster_batches[0], site.backstop_ping)
        else:
            _add_parallel_steps(site, cluster_batches)

    retention = timedelta(seconds=_RETENTION_SECONDS)
    return sort_for_reading(pin_workflow_defaults(template.to_dict(), retention))


def exported_templates(site: Site) -> list[Manifest]:
    """Return the backstop's WorkflowTemplates, of which there is normally one.

    For a very large fleet, a single WorkflowTemplate exceeds the size limit of `kubectl apply`. It then keeps only
    the exit handler and the entrypoint, which calls the steps in additional WorkflowTemplates through `templateRef`.
    """
    unsplit = workflow_template(site)
    if not describe_exceeded_limit(unsplit):
        return [unsplit]

    scripts = []
    kept_templates = []
    for template in unsplit["spec"]["templates"]:
        if "script" in template:
            scripts.append(template)
        else:
            kept_templates.append(template)
    (entrypoint,) = (template for template in kept_templates if "steps" in template)
    # `split_by_size` takes pairs of an item and the content to measure, which are the same here.
    script_batches = split_by_size([(script, script) for script in scripts], MAX_OBJECT_BYTES)

    step_manifests = []
    for name, templates in assign_batch_names(f"{BACKSTOP_NAME}-steps", script_batches):
        metadata = unsplit["metadata"] | {"name": name}
        step_manifests.append(unsplit | {"metadata": metadata, "spec": {"templates": templates}})
        _redirect_calls(entrypoint, templates, owner=name)

    entrypoint_spec = unsplit["spec"] | {"templates": kept_templates}
    return [unsplit | {"spec": entrypoint_spec}, *step_manifests]


def _redirect_calls(entrypoint: Manifest, templates: Sequence[Manifest], owner: str) -> None:
    """Change the entrypoint's `template: X` to `templateRef: {name: OWNER, template: X}` for these templates."""
    calls = {call["name"]: call for call in chain.from_iterable(entrypoint["steps"])}
    for template in templates:
        call = calls[template["name"]]  # each step is named after its template
        call["templateRef"] = {"name": owner, "template": call.pop("template")}


def cron_workflow(site: Site) -> Manifest:
    """Return the CronWorkflow. It keeps only one successful and three failed passes in Argo's list.

    A pass on a dead Node can outlast its deadline, so each pass terminates the previous pass. Two passes that overlap
    cannot start a run twice, because both would give its Workflow the same name.
    """
    cron = CronWorkflow(
        name=BACKSTOP_NAME,
        namespace=site.argo.namespace,
        labels=PART_OF_LABELS | instance_labels(site.argo.instance_id),
        schedules=[f"*/{_PASS_INTERVAL_MINUTES} * * * *"],
        concurrency_policy="Replace",
        successful_jobs_history_limit=1,
        failed_jobs_history_limit=3,
        workflow_template_ref=models.WorkflowTemplateRef(name=BACKSTOP_NAME),
    )
    manifest: Manifest = move_name_keys_first(cron.to_dict())
    return manifest


def talos_secret_names(site: Site) -> list[str]:
    """Return the Secret with the Talos credentials, if runs use it."""
    if site.remediation.enabled or site.hosts.reboot_freed:
        return [site.remediation.talos_secret]
    return []


def kubeconfig_secret_names(site: Site, cluster: Cluster) -> set[str]:
    """Return the Secrets with a cluster's read-only kubeconfigs, whose expiry the backstop watches.

    The kubeconfigs that may change the cluster need no watching: they have the same CA, and a lasting token.
    """
    if not site.enforces(cluster):
        return set()
    secrets = {KUBECONFIGS_SECRET}
    for check in collect_cluster_checks(site, cluster):
        if isinstance(check.source, ObjectCheck) and check.source.secret:
            secrets.add(check.source.secret)
    if budgets := site.preconditions.disruption_budgets:
        secrets.add(budgets.secret)
    return secrets


def _batch_clusters(site: Site) -> list[list[Cluster]]:
    """Divide the clusters among steps, within the limits on a step's clusters and on its mounted Secrets.

    The limit on Secrets also bounds the time that a step can lose to notification receivers that are down.
    """
    cluster_batches: list[list[Cluster]] = []
    mounted_secrets: set[str] = set()
    for cluster in site.clusters:
        secrets = kubeconfig_secret_names(site, cluster)
        if notify_secret := site.notify_secret_of(cluster):
            secrets.add(notify_secret)

        fits_last_batch = (
            len(cluster_batches) > 0
            and len(cluster_batches[-1]) < CLUSTERS_PER_STEP
            and len(mounted_secrets | secrets) <= MAX_MOUNTED_SECRETS
        )
        if not fits_last_batch:
            cluster_batches.append([])
            mounted_secrets = set()
        cluster_batches[-1].append(cluster)
        mounted_secrets |= secrets
    return cluster_batches


def _add_parallel_steps(site: Site, cluster_batches: list[list[Cluster]]) -> None:
    """Add an entrypoint to the open Hera context that checks the batches in parallel, and then pings."""
    scripts = {}
    for name, clusters in assign_batch_names(_BACKSTOP_COMMAND, cluster_batches):
        scripts[name] = _build_step(site, name, clusters, ping_secret=None)
    ping_script = None
    if site.backstop_ping:
        ping_script = _build_step(site, _PING_STEP, clusters=[], ping_secret=site.backstop_ping)

    with Steps(name=_PARALLEL_ENTRYPOINT) as steps:
        with steps.parallel():
            for name, template in scripts.items():
                Step(name=name, template=template)
        if ping_script:  # Argo runs this step only if all the parallel ones have succeeded
            conditions = [f"{{{{steps.{name}.outputs.parameters.{MAY_PING_OUTPUT}}}}} == 1" for name in scripts]
            Step(name=_PING_STEP, template=ping_script, when=" && ".join(conditions))


def _build_step(site: Site, name: str, clusters: Sequence[Cluster], ping_secret: str | None) -> Script:
    """Return the template of a step that checks these clusters, and pings if `ping_secret` is given."""
    url_secrets = []
    kubeconfig_secrets: set[str] = set()
    for cluster in clusters:
        if notify_secret := site.notify_secret_of(cluster):
            url_secrets.append(notify_secret)
        kubeconfig_secrets |= kubeconfig_secret_names(site, cluster)
    if ping_secret:
        url_secrets.append(ping_secret)

    talos_secrets = talos_secret_names(site) if clusters else []  # a step without clusters only pings
    volumes = backstop_volumes(dict.fromkeys(url_secrets), sorted(kubeconfig_secrets), talos_secrets)

    inputs = _build_inputs(site, clusters, ping_secret)
    return build_guards_script(
        site,
        _BACKSTOP_COMMAND,
        inputs,
        name=name,
        outputs=[summary_output(), file_output(MAY_PING_OUTPUT, default="0")],
        volumes=volumes,
    )


def _format_control_planes(site: Site, clusters: Sequence[Cluster], namespaces: list[str]) -> str | None:
    """Return the input `controlPlanes`, a list of NAMESPACE/KIND. None for the default: Talos in each namespace."""
    kinds = []
    for cluster in clusters:
        kinds += [f"{cluster.namespace}/{adapter.kind}" for adapter in site.adapters_of(cluster)]
    if not kinds:
        return NO_CONTROL_PLANES

    default_kinds = {f"{namespace}/{TALOS_CONTROL_PLANE}" for namespace in namespaces}
    if set(kinds) == default_kinds:
        return None
    return ",".join(dict.fromkeys(kinds))


def _build_inputs(site: Site, clusters: Sequence[Cluster], ping_secret: str | None) -> list[Parameter]:
    """Return a step's input parameters. Empty values are left out, so that the step uses its defaults."""
    namespaces = list(dict.fromkeys(cluster.namespace for cluster in clusters))
    if not namespaces:  # the step only pings
        namespaces = [site.argo.namespace]

    # A step sees all control planes of its namespaces, including those of other steps.
    untriggered = []
    for cluster in site.clusters:
        if cluster.namespace in namespaces and not cluster.trigger:
            untriggered.append(f"{cluster.namespace}/{cluster.name}")

    starts = _STARTS_BY_MODE.get(site.backstop_mode, BackstopStarts.LOST_EVENTS)
    values = {
        "namespaces": ",".join(namespaces),
        "controlPlanes": _format_control_planes(site, clusters, namespaces),
        "clusters": ",".join(f"{cluster.namespace}/{cluster.name}" for cluster in clusters),
        "skipClusters": ",".join(untriggered),
        "starts": (starts if clusters else BackstopStarts.NOTHING).value,
        "pingSecret": ping_secret,
        "workflowNamespace": "{{workflow.namespace}}",
        "instanceId": site.argo.instance_id,
        "contract": CONTRACT,
    }
    return [Parameter(name=name, value=value) for name, value in values.items() if value]

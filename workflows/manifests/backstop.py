"""The backstop: an optional CronWorkflow that starts the runs whose trigger event was lost.

Argo Events drops events that it could not publish or that arrived while nothing was listening. The backstop polls the
control planes every ten minutes, under its own ServiceAccount. It calls a WorkflowTemplate, so that it also works with
`templateReferencing: Strict`.
"""

from collections.abc import Sequence
from datetime import timedelta

from hera.workflows import models
from hera.workflows.parameter import Parameter

from guards.kube.access import TALOS_CONTROL_PLANE
from guards.parameters import CONTRACT
from guards.shared.naming import instance_labels
from workflows.manifests.isolated import CronWorkflow, Step, Steps, WorkflowTemplate, isolated
from workflows.manifests.key_order import in_reading_order, names_first
from workflows.manifests.metadata import BACKSTOP, PART_OF, Manifest
from workflows.manifests.pinning import pinned
from workflows.manifests.sizes import batches, numbered
from workflows.manifests.steps import pod, script, summary
from workflows.site import Site

DAY = 24 * 60 * 60
"""One day, in seconds."""

VERB = "backstop"
NAMESPACES_PER_STEP = 100
"""The maximum number of namespaces that one step of the periodic resync CronWorkflow checks.

The number has two constraints. A step's namespaces must fit into the one environment variable that holds its Argo
inputs, and all steps must finish within ten minutes.
"""


@isolated
def workflow_template(site: Site) -> Manifest:
    """Return the WorkflowTemplate of the periodic resync, which starts runs whose trigger event was lost.

    It has one `python -m guards backstop` step, or several parallel ones if there are many namespaces.
    """
    parts = batches(site.namespaces, NAMESPACES_PER_STEP)
    with WorkflowTemplate(
        name=BACKSTOP,
        namespace=site.argo.namespace,
        labels=PART_OF | instance_labels(site.argo.instance_id),
        annotations={
            "workflows.argoproj.io/title": "CAPI rollout backstop",
            "workflows.argoproj.io/description": "Starts the run of a control plane whose event got lost.",
        },
        entrypoint=VERB if len(parts) == 1 else "all",
        service_account_name=BACKSTOP,
        active_deadline_seconds=10 * 60,
        **pod(site),
    ) as template:
        scripts = [  # constructing a Script in this context adds it to the template
            script(site, VERB, _inputs(site, namespaces), name=name, outputs=[summary()])
            for name, namespaces in numbered(VERB, parts)
        ]
        if len(scripts) > 1:
            with Steps(name="all") as steps, steps.parallel():
                for each in scripts:
                    Step(name=str(each.name), template=each)
    return in_reading_order(pinned(template.to_dict(), timedelta(seconds=DAY)))


def cron_workflow(site: Site) -> Manifest:
    """Return the CronWorkflow that runs every ten minutes without overlap.

    It keeps one successful and three failed runs.
    """
    cron = CronWorkflow(
        name=BACKSTOP,
        namespace=site.argo.namespace,
        labels=PART_OF | instance_labels(site.argo.instance_id),
        schedules=["*/10 * * * *"],
        concurrency_policy="Forbid",
        successful_jobs_history_limit=1,
        failed_jobs_history_limit=3,
        workflow_template_ref=models.WorkflowTemplateRef(name=BACKSTOP),
    )
    manifest: Manifest = names_first(cron.to_dict())
    return manifest


def _inputs(site: Site, namespaces: Sequence[str]) -> list[Parameter]:
    values = {
        "namespaces": ",".join(namespaces),
        "workflowNamespace": "{{workflow.namespace}}",
        "contract": CONTRACT,
    }
    kinds = [f"{each}/{adapter.kind}" for each in namespaces for adapter in site.adapters_in(each)]
    if set(kinds) != {f"{each}/{TALOS_CONTROL_PLANE}" for each in namespaces}:
        values["controlPlanes"] = ",".join(dict.fromkeys(kinds))
    if skipped := [f"{each}/{name}" for each in namespaces for name in site.untriggered_in(each)]:
        values["skipClusters"] = ",".join(skipped)
    if site.argo.instance_id:
        values["instanceId"] = site.argo.instance_id
    return [Parameter(name=name, value=value) for name, value in values.items()]

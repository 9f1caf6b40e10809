"""The exported manifests as Hera objects."""

import os
from dataclasses import fields
from typing import TYPE_CHECKING, Literal, overload

from hera.workflows import CronWorkflow, Workflow, WorkflowTemplate, models

from guards.library.arguments import RunParameters, Unchecked
from guards.shared.messages.text import did_you_mean, short_repr
from workflows import template
from workflows.library.arguments import resolve_target
from workflows.manifests import backstop
from workflows.manifests.argo import isolated
from workflows.manifests.metadata import Manifest
from workflows.site import Site, SiteError
from workflows.site.model import as_site
from workflows.submission.workflow import build_run_manifest

StepName = Literal["rollout", "preflight", "control-plane", "workers", "report"]

if TYPE_CHECKING:

    class _PodStep(models.Template):
        script: models.ScriptTemplate  # optional in Hera, but each of our steps that runs a pod has one


def hera_workflow_template(site: Site | str | os.PathLike[str]) -> WorkflowTemplate:
    """Return the WorkflowTemplate `capi-rollout-orchestrator` as a new Hera object.

    It has the content that `export` writes. To export a change to it, use `customize` in the config file.
    """
    return _to_hera_object(WorkflowTemplate, template.build(site))


@overload
def step(
    workflow_template: WorkflowTemplate, name: Literal["preflight", "control-plane", "workers", "report"]
) -> _PodStep: ...
@overload
def step(workflow_template: WorkflowTemplate, name: StepName | Unchecked) -> models.Template: ...
def step(workflow_template: WorkflowTemplate, name: StepName | Unchecked) -> models.Template:
    """Return the template of one step, for a `customize` function to change in place.

    The names `preflight`, `control-plane`, `workers` and `report` are stable, and so is `rollout` for the entrypoint. A
    hook's is `hook-PHASE-NAME`, such as `guards.Unchecked("hook-before-machine-record")`.

    Raises:
        SiteError: The WorkflowTemplate has no such step.
    """
    if not isinstance(workflow_template, WorkflowTemplate):
        raise SiteError(f"workflow_template is {short_repr(workflow_template)}, expected a Hera WorkflowTemplate")

    steps_by_name = {}
    for candidate in workflow_template.templates:
        if isinstance(candidate, models.Template):
            steps_by_name[str(candidate.name)] = candidate
    if name not in steps_by_name:
        hint = did_you_mean(str(name), steps_by_name) or f"; the steps: {', '.join(steps_by_name)}"
        raise SiteError(f"the WorkflowTemplate has no step {short_repr(name)}{hint}")
    return steps_by_name[name]


def hera_backstop(site: Site | str | os.PathLike[str]) -> tuple[WorkflowTemplate, CronWorkflow]:
    """Return the `backstop` job's WorkflowTemplate and CronWorkflow as new Hera objects.

    This periodic job starts the runs that Argo Events failed to trigger because an event was lost. Its ServiceAccount
    is exported unless the config file has `backstop: false`.
    """
    site = as_site(site)
    workflow_template = _to_hera_object(WorkflowTemplate, backstop.workflow_template(site))
    cron_workflow = _to_hera_object(CronWorkflow, backstop.cron_workflow(site))
    return workflow_template, cron_workflow


def hera_workflow(
    site: Site | str | os.PathLike[str],
    cluster: str | None = None,
    parameters: RunParameters | None = None,
    *,
    namespace: str | None = None,
) -> Workflow:
    """Return the Workflow for one run as a new Hera object, without contacting a server.

    It refers to the installed WorkflowTemplate. The arguments are those of `submit`. To start a run from your own
    Workflow, use `rollout`.

    Raises:
        RunError: The cluster is ambiguous, or a parameter is unknown or invalid.
    """
    target = resolve_target(site, cluster, parameters, namespace)
    return _to_hera_object(Workflow, build_run_manifest(target))


def _to_hera_object[W: Workflow](hera_class: type[W], manifest: Manifest) -> W:
    """Return an ordinary Hera object that has the manifest's content and none of `global_config`'s defaults."""
    # Hera's classes fill unset fields from the user's `global_config`, which would change the manifest. The module
    # `isolated` has classes of the same names that do not. Parse with one of those, and take over every field.
    loaded = getattr(isolated, hera_class.__name__).from_dict(manifest)
    values = {field.name: getattr(loaded, field.name) for field in fields(loaded) if field.name != "workflows_service"}
    result = hera_class(**values)
    for name, value in values.items():
        setattr(result, name, value)
    return result

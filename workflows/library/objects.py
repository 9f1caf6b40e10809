"""The exported manifests as Hera objects."""

import os
from collections.abc import Mapping
from typing import TypeVar, cast

from hera.workflows import CronWorkflow, Workflow, WorkflowsService, WorkflowTemplate

from workflows import template
from workflows.library.runs import target_of
from workflows.manifests import backstop, isolated
from workflows.manifests.metadata import Manifest
from workflows.site import Site
from workflows.site.model import as_site
from workflows.submission.workflow import submission

W = TypeVar("W", bound=Workflow)


def hera_workflow_template(site: Site | str | os.PathLike[str]) -> WorkflowTemplate:
    """Return the WorkflowTemplate `capi-rollout-orchestrator` as a new Hera object.

    Its `templates` are `hera.workflows.models.Template` objects. You can modify them and add your own.
    """
    return _load(WorkflowTemplate, template.build(site))


def hera_backstop(site: Site | str | os.PathLike[str]) -> tuple[WorkflowTemplate, CronWorkflow]:
    """Return the `backstop` job's WorkflowTemplate and CronWorkflow as new Hera objects.

    This periodic job starts the runs that Argo Events failed to trigger because an event was lost. Its ServiceAccount
    is exported only if `backstop` is true in the config file.
    """
    site = as_site(site)
    return _load(WorkflowTemplate, backstop.workflow_template(site)), _load(CronWorkflow, backstop.cron_workflow(site))


def hera_workflow(
    site: Site | str | os.PathLike[str],
    cluster: str | None = None,
    parameters: Mapping[str, str | int | bool] | None = None,
    *,
    namespace: str | None = None,
) -> Workflow:
    """Return the Workflow for one run as a new Hera object, without contacting a server.

    It refers to the installed WorkflowTemplate. The arguments are those of `submit`.

    Raises:
        RunError: The cluster is ambiguous, or a parameter is unknown or invalid.
    """
    return _load(Workflow, submission(target_of(site, cluster, parameters, namespace)))


def _load(kind: type[W], manifest: Manifest) -> W:
    """Return an ordinary Hera object that has the manifest's content and none of `global_config`'s defaults."""
    loaded: Workflow = getattr(isolated, kind.__name__).from_dict(manifest)
    loaded.__class__ = kind
    loaded.workflows_service = WorkflowsService()
    return cast(W, loaded)

"""Build Hera objects that are unaffected by how the calling program uses Hera.

The caller's open `with Workflow(...)` blocks live in context variables, which `isolate_hera_context` hides. Defaults
and pre-build hooks in Hera's `global_config` apply only to an exact class, so this module uses subclasses. Nothing
global is modified, so other threads are unaffected.
"""

from collections.abc import Callable
from contextvars import Context
from dataclasses import dataclass
from functools import wraps
from typing import cast

from hera import workflows as hera
from hera.workflows import models
from hera.workflows.protocol import Templatable

from workflows.manifests.metadata import Manifest


def isolate_hera_context[**P, T](build: Callable[P, T]) -> Callable[P, T]:
    """Decorate a function so that its Hera objects are not added to a `with Workflow(...)` block of the caller.

    The same holds for the caller's `with Steps(...)` and `with DAG(...)` blocks.
    """

    @wraps(build)
    def run(*args: P.args, **kwargs: P.kwargs) -> T:
        return Context().run(build, *args, **kwargs)

    return run


def display_name_annotation(title: str) -> dict[str, str]:
    """Return the annotation that sets a node's display name in the Argo UI.

    Argo fails the node unless the name is 2 to 63 characters from [A-Za-z0-9.-].
    """
    return {"workflows.argoproj.io/display-name": title}


@dataclass(kw_only=True)
class Script(hera.Script):
    title: str | None = ""
    """The display name in the Argo UI. If empty, the template's name is shown; if None, the calling step's name."""


class Step(hera.Step): ...


@dataclass(kw_only=True)
class Steps(hera.Steps):
    title: str = ""
    """The display name of this template's node in the Argo UI.

    It cannot be set through Hera's `annotations`, which go on the pod instead of the template.
    """


class Suspend(hera.Suspend): ...


class _Offline(hera.WorkflowsService):
    """The client of a Workflow that is never submitted. Hera's fetches the user's token, which may run a program."""

    def __init__(self) -> None:
        self.host, self.token = "", None


class Workflow(hera.Workflow):
    """A Workflow that takes neither its API version, its ServiceAccount nor its client from `global_config`."""

    def __post_init__(self) -> None:
        account = self.service_account_name
        self.api_version = "argoproj.io/v1alpha1"
        self.workflows_service = _Offline()
        super().__post_init__()  # type: ignore[no-untyped-call]
        self.service_account_name = account


class WorkflowTemplate(Workflow, hera.WorkflowTemplate):
    def build(self) -> models.WorkflowTemplate:
        built = super().build()
        assert isinstance(built, models.WorkflowTemplate)
        for source, template in zip(self.templates, built.spec.templates or (), strict=True):
            if isinstance(source, Steps) and source.title:
                template.annotations = display_name_annotation(source.title)
        return built


class CronWorkflow(Workflow, hera.CronWorkflow): ...


@isolate_hera_context
def build_template(template: Templatable | models.Template) -> Manifest:
    """Return the manifest of one template. Hera builds only whole Workflows, so it is put into one.

    It is a step's `inline` template there, to which Hera applies none of the caller's pre-build hooks.
    """
    with Workflow(name="outer") as workflow, Steps(name="outer"):
        Step(name="inner", inline=template)
    built = workflow.build().model_dump(mode="json", by_alias=True, exclude_none=True)
    [[step]] = built["spec"]["templates"][0]["steps"]
    return cast(Manifest, step["inline"])

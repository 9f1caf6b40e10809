"""Build Hera objects that are unaffected by how the calling program uses Hera.

The caller's open `with Workflow(...)` blocks live in context variables, which `isolate_hera_context` hides. Defaults
and pre-build hooks in Hera's `global_config` apply only to an exact class, so this module uses subclasses. Nothing
global is modified, so other threads are unaffected.
"""

from collections.abc import Callable
from contextvars import Context
from dataclasses import dataclass
from functools import wraps

from hera import workflows as hera
from hera.workflows import models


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

    def _build_template(self) -> models.Template:
        template = super()._build_template()
        template.annotations = display_name_annotation(self.title) if self.title else None
        return template


class Suspend(hera.Suspend): ...


class Workflow(hera.Workflow):
    """A Workflow that takes neither its API version, its ServiceAccount nor its client from `global_config`."""

    def __post_init__(self) -> None:
        account = self.service_account_name
        self.api_version = "argoproj.io/v1alpha1"
        # A placeholder: constructing a service calls `global_config.token`, which may run a program.
        self.workflows_service = object.__new__(hera.WorkflowsService)
        super().__post_init__()  # type: ignore[no-untyped-call]
        self.service_account_name = account


class WorkflowTemplate(Workflow, hera.WorkflowTemplate): ...


class CronWorkflow(Workflow, hera.CronWorkflow): ...

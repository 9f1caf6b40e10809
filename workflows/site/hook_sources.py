"""The `container` and `templateRef` of a hook. Attribute docstrings become the schema and the reference page."""

from typing import Annotated, Any

from pydantic import Field, model_validator

from workflows.site.forms import NOT_BLANK, ConfigSection
from workflows.site.pods import ObjectName


class HookEnv(ConfigSection):
    """An environment variable of a hook's container."""

    name: Annotated[str, Field(pattern=NOT_BLANK)]
    """Name of the variable."""
    value: str | None = None
    """The variable's value. Set this or `valueFrom`."""
    value_from: dict[str, Any] | None = None
    """A Kubernetes `EnvVarSource`, such as `secretKeyRef`."""

    @model_validator(mode="after")
    def _require_one_source(self) -> "HookEnv":
        if (self.value is None) == (self.value_from is None):
            raise ValueError("expected exactly one of value and valueFrom")
        return self


class HookContainer(ConfigSection):
    """A container that runs as a hook."""

    image: Annotated[str, Field(pattern=NOT_BLANK)]
    """The image, with its tag or digest."""
    command: tuple[str, ...] = Field(default=(), strict=False)
    """The entrypoint. Without it, Argo looks it up in the image's registry."""
    args: tuple[str, ...] = Field(default=(), strict=False)
    """Arguments of the entrypoint."""
    env: tuple[HookEnv, ...] = Field(default=(), strict=False)
    """Additional environment variables for the hook's container."""


class TemplateRef(ConfigSection):
    """A reference to a template in a separately installed WorkflowTemplate, to run as a hook."""

    name: ObjectName
    """Name of the WorkflowTemplate in `argo.namespace`."""
    template: Annotated[str, Field(pattern=NOT_BLANK)]
    """Name of the template to run within the referenced WorkflowTemplate."""
    cluster_scope: bool = False
    """True if `name` refers to a ClusterWorkflowTemplate instead of a WorkflowTemplate."""

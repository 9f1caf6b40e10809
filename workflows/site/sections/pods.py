"""The `podTemplate` section of the config file."""

from typing import Annotated

from pydantic import Field

from workflows.site.sections.forms import OBJECT_NAME, QUANTITY, TAINT_EFFECT, TOLERATION_OPERATOR, ConfigSection, Items

Quantity = Annotated[str, Field(pattern=QUANTITY)]
ObjectName = Annotated[str, Field(pattern=OBJECT_NAME)]


class Requests(ConfigSection):
    """The resource requests of a step's container."""

    cpu: Quantity = "50m"
    """CPU request."""
    memory: Quantity = "96Mi"
    """Memory request."""


class Limits(ConfigSection):
    """The resource limits of a step's container."""

    cpu: Quantity | None = None
    """CPU limit. Unset by default, because throttling slows the start of each step."""
    memory: Quantity = "256Mi"
    """Memory limit."""


class Resources(ConfigSection):
    """The resources of a step's container."""

    requests: Requests = Requests()
    """Resource requests."""
    limits: Limits = Limits()
    """Resource limits."""


class Toleration(ConfigSection):
    """A Kubernetes toleration."""

    key: str | None = None
    """Taint key to tolerate."""
    operator: Annotated[str, Field(pattern=TOLERATION_OPERATOR)] = "Equal"
    """How the toleration matches a taint: `Equal` compares its value, and `Exists` only its key."""
    value: str | None = None
    """Taint value to match with `Equal`."""
    effect: Annotated[str, Field(pattern=TAINT_EFFECT)] | None = None
    """The taint effect to tolerate: `NoSchedule`, `PreferNoSchedule` or `NoExecute`.

    If unset, every effect is tolerated.
    """
    toleration_seconds: Annotated[int, Field(ge=0)] | None = None
    """Seconds that the pod stays on a node with a `NoExecute` taint."""


class Secret(ConfigSection):
    """A reference to a Secret."""

    name: ObjectName
    """Name of the Secret."""


class PodTemplate(ConfigSection):
    """The scheduling and resources of the step pods."""

    node_selector: dict[str, str] = Field(default={})
    """Node labels that the pods require."""
    tolerations: Items[Toleration] = Field(default=(), strict=False)
    """Tolerations for the step pods.

    They are added to the two built-in ones, which evict a pod from a failed Node after 30 seconds.
    """
    resources: Resources = Resources()
    """Resources of the step container."""
    image_pull_secrets: Items[Secret] = Field(default=(), strict=False)
    """Pull Secrets for the step image, in `argo.namespace`."""
    priority_class_name: ObjectName | None = None
    """PriorityClass of the pods."""

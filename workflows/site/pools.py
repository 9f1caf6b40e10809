"""The pools of the config file, and their defaults. Attribute docstrings become the schema and the reference page."""

from typing import Annotated

from pydantic import Field, WithJsonSchema

from workflows.site.canary import PoolApproval, Soak
from workflows.site.checks import Checks
from workflows.site.forms import ConfigSection, Name, TalosVersion, Version
from workflows.site.hooks import Hooks
from workflows.site.image_factory import ImageFactory

Patch = Annotated[
    str,
    WithJsonSchema(
        {
            "anyOf": [
                {"type": "string", "description": "YAML text"},
                {"type": "object", "description": "A strategic merge patch, or `file:` with the path of one"},
                {"type": "array", "items": {"type": "object"}, "description": "JSON6902 operations"},
            ]
        }
    ),
]
"""A Talos patch. It is always a string after loading, whatever its form in the config file."""


class Defaults(ConfigSection):
    """Default values for every pool."""

    version: Version | None = None
    """Kubernetes version, such as `v1.36.1`."""
    talos_version: TalosVersion | None = None
    """Talos version to generate the machine configuration for, such as `v1.12`."""
    machine_template: Name | None = None
    """Name of the infrastructure machine template."""
    strategic_patches: tuple[Patch, ...] = Field(default=(), strict=False)
    """Talos machine configuration patches, applied before a pool's own. Changing them replaces every machine."""
    image_factory: ImageFactory | None = None
    """Image Factory schematic for pools without their own. Needs `controlPlaneProvider: talos-community`."""


class Pool(ConfigSection):
    """The config of a control plane or one MachineDeployment.

    If the cluster has no `overlay` to generate manifests into, only `name` is required.
    """

    name: Name
    """Name of the TalosControlPlane or MachineDeployment."""
    replicas: Annotated[int, Field(ge=1, le=1000)] | None = None
    """Number of machines in the pool. Required if the cluster sets `overlay`."""
    version: Version | None = None
    """Kubernetes version, such as `v1.36.1`."""
    talos_version: TalosVersion | None = None
    """Talos version to generate the machine configuration for, such as `v1.12`."""
    machine_template: Name | None = None
    """Name of the infrastructure machine template."""
    strategic_patches: tuple[Patch, ...] = Field(default=(), strict=False)
    """Talos machine configuration patches. Changing them replaces every machine of the pool."""
    image_factory: ImageFactory | None = None
    """Talos Image Factory schematic for this pool; `{}` for none.

    Requires `controlPlaneProvider: talos-community`. Changing it rolls out every machine of the pool.
    """
    soak: Soak | None = None
    """Time to wait after each new machine of this pool becomes available. Overrides the cluster's `soak`."""
    approval: PoolApproval | None = None
    """Where a run waits for a person's approval in this pool. Overrides the cluster's `approval`."""
    checks: Checks = ()
    """Health checks for this pool, in addition to the cluster's."""
    hooks: Hooks = Hooks()
    """Hooks for this pool. They run after the top-level and cluster hooks."""


class ControlPlane(Pool):
    replicas: Annotated[int, Field(ge=3, le=9)] | None = None
    """Number of control-plane machines.

    Required if the cluster sets `overlay`. Without a spare machine, etcd needs at least 3 to keep quorum.
    """

"""The pools of the config file: a control plane or an entry of `workers`, and their `defaults`."""

from collections.abc import Iterable, Iterator
from functools import lru_cache
from typing import Annotated, Any

import yaml
from pydantic import Field, WithJsonSchema
from pydantic.alias_generators import to_camel

from guards.shared.messages.text import short_repr
from workflows.site.sections.checks import Checks
from workflows.site.sections.forms import (
    BOOTLOADER,
    NOT_BLANK,
    ConfigSection,
    Items,
    KeyPath,
    Name,
    TalosVersion,
    Version,
)
from workflows.site.sections.hooks import Hooks
from workflows.site.sections.waits import PoolApproval, Soak

NonBlankText = Annotated[str, Field(pattern=NOT_BLANK)]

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


class BoardOverlay(ConfigSection):
    """The overlay of a single-board computer."""

    name: NonBlankText
    """Name of the overlay, such as `rpi_generic`."""
    image: NonBlankText
    """Container image of the overlay, such as `ghcr.io/siderolabs/sbc-raspberrypi`."""


class ImageFactory(ConfigSection):
    """The Talos Image Factory schematic that machines install."""

    extensions: Items[NonBlankText] = Field(default=(), strict=False)
    """Official system extensions, such as `siderolabs/nvme-cli`."""
    extra_kernel_args: Items[NonBlankText] = Field(default=(), strict=False)
    """Kernel arguments to build into the image."""
    overlay: BoardOverlay | None = None
    """Overlay for a single-board computer."""
    bootloader: Annotated[str, Field(pattern=BOOTLOADER)] | None = None
    """Bootloader of the disk image: `auto`, `dual-boot`, `grub` or `sd-boot`."""

    @property
    def spec(self) -> dict[str, Any]:
        """The Image Factory schematic as a dict, without its empty fields.

        They are left out because the Talos provider would keep mistaking an empty list for a spec change.
        """
        return {key: value for key, value in self.model_dump(mode="json", by_alias=True).items() if value}


class Defaults(ConfigSection):
    """Default values for every pool."""

    version: Version | None = None
    """Kubernetes version, such as `v1.36.1`."""
    talos_version: TalosVersion | None = None
    """Talos version to generate the machine configuration for, such as `v1.12`."""
    machine_template: Name | None = None
    """Name of the infrastructure machine template."""
    strategic_patches: Items[Patch] = Field(default=(), strict=False)
    """Talos machine configuration patches, applied before a pool's own. Changing them replaces every machine."""
    image_factory: ImageFactory | None = None
    """Image Factory schematic for pools without their own. Needs `controlPlaneProvider: talos-community`."""


class Pool(ConfigSection):
    """The config of a control plane or one MachineDeployment.

    If the cluster has no `overlay` to generate manifests into, only `name` is required.
    """

    name: Name
    """Name of the MachineDeployment."""
    replicas: Annotated[int, Field(ge=1, le=1000)] | None = None
    """Number of machines in the pool. Required if the cluster sets `overlay`."""
    version: Version | None = None
    """Kubernetes version, such as `v1.36.1`."""
    talos_version: TalosVersion | None = None
    """Talos version to generate the machine configuration for, such as `v1.12`."""
    machine_template: Name | None = None
    """Name of the infrastructure machine template."""
    strategic_patches: Items[Patch] = Field(default=(), strict=False)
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
    """The config of a cluster's control plane."""

    name: Name
    """Name of the control plane, such as a TalosControlPlane."""
    replicas: Annotated[int, Field(ge=3, le=9)] | None = None
    """Number of control-plane machines.

    Required if the cluster sets `overlay`. Without a spare machine, etcd needs at least 3 to keep quorum.
    """


def incomplete_pool_errors(section: object) -> Iterator[dict[str, Any]]:
    """Yield the missing keys of an unvalidated section: the list `workers`, or the single pool `controlPlane`."""
    if isinstance(section, list | tuple):
        for index, pool in enumerate(section):
            yield from _missing_key_errors(pool, path=(index,))
    else:
        yield from _missing_key_errors(section, path=())


def _missing_key_errors(pool: object, path: KeyPath) -> Iterator[dict[str, Any]]:
    """Yield an error for each key that the pool lacks, and that `export` needs to generate its manifests."""
    if not isinstance(pool, dict | Pool):
        return
    values = dict(pool)
    for field_name in ("replicas", "version", "talos_version", "machine_template"):
        # The config file spells a key in camel case, and a Python caller may use snake case.
        yaml_key = to_camel(field_name)
        value = values.get(yaml_key, values.get(field_name))
        if value is None:
            yield {"type": "missing", "loc": (*path, yaml_key), "input": pool}


def find_installer_image(patches: Iterable[str]) -> str:
    """Return the `machine.install.image` that strategic patches end up setting, or "" if they set none."""
    images = [image for image in map(_installer_image_in, patches) if image]
    return images[-1] if images else ""


@lru_cache(256)  # pools share their patches, and one export asks several times
def _installer_image_in(patch: str) -> str:
    try:
        documents = list(yaml.safe_load_all(patch))
    except yaml.YAMLError:  # reported where patches are validated
        return ""
    image = ""
    for document in documents:
        value = document
        for key in ("machine", "install", "image"):
            value = value.get(key) if isinstance(value, dict) else None
        if value:
            image = value if isinstance(value, str) else short_repr(value)
    return image

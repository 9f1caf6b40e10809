"""The `imageFactory` key of a pool: a Talos Image Factory schematic."""

from collections.abc import Iterable
from typing import Annotated, Any

import yaml
from pydantic import Field

from workflows.site.forms import BOOTLOADER, NOT_BLANK, ConfigSection

NonBlankText = Annotated[str, Field(pattern=NOT_BLANK)]


class BoardOverlay(ConfigSection):
    """The overlay of a single-board computer."""

    name: NonBlankText
    """Name of the overlay, such as `rpi_generic`."""
    image: NonBlankText
    """Container image of the overlay, such as `ghcr.io/siderolabs/sbc-raspberrypi`."""


class ImageFactory(ConfigSection):
    """The Talos Image Factory schematic that machines install."""

    extensions: tuple[NonBlankText, ...] = Field(default=(), strict=False)
    """Official system extensions, such as `siderolabs/nvme-cli`."""
    extra_kernel_args: tuple[NonBlankText, ...] = Field(default=(), strict=False)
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


def sets_installer_image(patches: Iterable[str]) -> bool:
    """Return whether a strategic patch sets `machine.install.image`, which the provider derives from the schematic."""
    for patch in patches:
        try:
            documents = list(yaml.safe_load_all(patch))
        except yaml.YAMLError:  # reported where patches are validated
            continue
        for document in documents:
            value = document
            for key in ("machine", "install", "image"):
                value = value.get(key) if isinstance(value, dict) else None
            if value:
                return True
    return False

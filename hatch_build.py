"""The parts of a build that pyproject.toml cannot state."""

import os
import re
import sys
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface
from hatchling.metadata.plugin.interface import MetadataHookInterface
from packaging.tags import platform_tags


class Dependencies(MetadataHookInterface):
    """Leave the CEL library out of the dependencies on a Linux for which it has no wheel, such as Alpine.

    Environment markers cannot tell musl from glibc. An installation from git builds on the target machine, so the build
    can. A wheel or sdist keeps the dependencies of the machine that built it.
    """

    def update(self, metadata: dict[str, Any]) -> None:
        has_wheel = sys.platform != "linux" or any(tag.startswith("manylinux_2_28_") for tag in platform_tags())
        listed = metadata["dependencies"]
        metadata["dependencies"] = [each for each in listed if has_wheel or not each.startswith("cel-expr-python")]


class ReleasedImage(BuildHookInterface):
    """Put the reference that scripts/release has pushed into the wheel. No other build has a default image."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        reference = os.environ.get("CAPI_ROLLOUT_RELEASED_IMAGE")
        if not reference:
            return
        if not re.fullmatch(rf"\S+:{re.escape(self.metadata.version)}@sha256:[0-9a-f]{{64}}", reference):
            expected = f"NAME:{self.metadata.version}@sha256:DIGEST"
            raise ValueError(f"CAPI_ROLLOUT_RELEASED_IMAGE is {reference!r}, expected {expected}")
        file = Path(self.directory, "released_image.txt")
        file.write_text(f"{reference}\n", encoding="utf-8")
        build_data["force_include"][str(file)] = "workflows/init/released_image.txt"

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        Path(self.directory, "released_image.txt").unlink(missing_ok=True)

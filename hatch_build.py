"""The parts of a build that pyproject.toml cannot state."""

import os
import re
import sys
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from hatchling.builders.hooks.plugin.interface import BuildHookInterface
from hatchling.metadata.plugin.interface import MetadataHookInterface
from packaging.tags import platform_tags

_CODE_OR_LINK = re.compile(r"(?P<ticks>`+).*?(?P=ticks)|(?P<image>!\[[^\]]*)?\]\((?P<address>[^\s)]+)", re.DOTALL)
"""Markdown code, which must stay as it is, or an inline link or image up to the end of its address."""


class Metadata(MetadataHookInterface):
    def update(self, metadata: dict[str, Any]) -> None:
        metadata["dependencies"] = _installable(metadata["dependencies"])
        files_url = os.environ.get("CAPI_ROLLOUT_FILES_URL")  # set by scripts/release
        if files_url:
            text = Path(self.root, metadata["readme"]).read_text(encoding="utf-8")
            metadata["readme"] = {"content-type": "text/markdown", "text": with_absolute_links(text, files_url)}


def _installable(dependencies: list[str]) -> list[str]:
    """Leave the CEL library out of the dependencies on a Linux for which it has no wheel, such as Alpine.

    Environment markers cannot tell musl from glibc. An installation from git builds on the target machine, so the build
    can. A wheel or sdist keeps the dependencies of the machine that built it.
    """
    has_wheel = sys.platform != "linux" or any(tag.startswith("manylinux_2_28_") for tag in platform_tags())
    return [each for each in dependencies if has_wheel or not each.startswith("cel-expr-python")]


def with_absolute_links(markdown: str, files_url: str) -> str:
    """Point relative links and images at `files_url`, where GitHub shows the files. PyPI cannot resolve them."""

    def rewrite(match: re.Match[str]) -> str:
        address = urlsplit(match["address"] or "")
        if address.scheme or not address.path:
            return match[0]
        if match["image"]:
            return f"{match['image']}]({files_url}/{match['address']}?raw=true"
        return f"]({files_url}/{match['address']}"

    return _CODE_OR_LINK.sub(rewrite, markdown)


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

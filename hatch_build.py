"""Leave the CEL library out of the dependencies on a Linux for which it has no wheel, such as Alpine.

Environment markers cannot tell musl from glibc. An installation from git builds on the target machine, so the build
can. A wheel or sdist keeps the dependencies of the machine that built it.
"""

import sys
from typing import Any

from hatchling.metadata.plugin.interface import MetadataHookInterface
from packaging.tags import platform_tags


class Dependencies(MetadataHookInterface):
    def update(self, metadata: dict[str, Any]) -> None:
        has_wheel = sys.platform != "linux" or any(tag.startswith("manylinux_2_28_") for tag in platform_tags())
        listed = metadata["dependencies"]
        metadata["dependencies"] = [each for each in listed if has_wheel or not each.startswith("cel-expr-python")]

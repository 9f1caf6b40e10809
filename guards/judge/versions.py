"""The rules for versions that must agree."""

import re
from collections.abc import Iterator

from guards.judge.findings import Finding, Level
from guards.judge.successor import Successor

_CONTRACT = re.compile(r"v?\d{1,9}\.\d{1,9}($|\.)")


def talos_version_format(successor: Successor) -> Iterator[Finding]:
    """The bootstrap provider can parse `talosVersion`."""
    config = successor.talos
    node = config.spec.at("talosVersion") if config and config.spec.text("generateType") != "none" else None
    if config and node and node.value != "" and not (isinstance(node.value, str) and _CONTRACT.match(node.value)):
        text = "talosVersion is not a version such as v1.12, so a new machine gets no configuration; correct it in git"
        yield Finding(Level.ERROR, config, node, text)

"""Choose the tag of the talosctl image.

Runs validate a new Talos configuration with talosctl, which must be new enough to know all its keys.
"""

import re
from collections.abc import Iterable

from guards.judge.talos_version_sources import KUBERNETES_RANGE_BY_TALOS
from guards.kube.capi.control_planes.adapter import Adapter
from guards.kube.fields import get_str
from guards.kube.ports import Object

Release = tuple[int, int, int]
TESTED_RELEASE: Release = (1, 12, 6)
_OS_IMAGE = re.compile(r"Talos \(v(\d{1,4})\.(\d{1,4})\.(\d{1,4})\)")
_TALOS_VERSION = re.compile(r"v?(\d{1,4})\.(\d{1,4})(?:\.(\d{1,4}))?")


def find_newest_release(adapter: Adapter, control_plane: Object, machines: Iterable[Object]) -> Release:
    """Return the newest Talos version among a cluster's Nodes and its control plane's `talosVersion`.

    If no Node reports a version, assume that they run the one this project is tested with. `talosVersion` alone is
    unreliable, because it often stays unchanged through many upgrades.
    """
    releases = []
    for machine in machines:
        if match := _OS_IMAGE.fullmatch(get_str(machine, "status", "nodeInfo", "osImage")):
            releases.append(_parse_release(match))
    if not releases:
        releases.append(TESTED_RELEASE)

    if match := _TALOS_VERSION.fullmatch(get_str(control_plane, *adapter.config_path, "talosVersion")):
        contract = _parse_release(match)
        if contract[:2] in KUBERNETES_RANGE_BY_TALOS:  # another version may have no talosctl image
            releases.append(contract)
    return max(releases)


def _parse_release(match: re.Match[str]) -> Release:
    major, minor, patch = match.groups(default="0")
    return int(major), int(minor), int(patch)


def format_image_tag(releases: Iterable[Release]) -> str:
    """Return the talosctl image tag, such as v1.12.6, for the newest of these Talos versions."""
    return "v{}.{}.{}".format(*max(releases))

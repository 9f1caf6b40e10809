"""Choose the tag of the talosctl image."""

import re
from collections.abc import Iterable, Iterator

from guards.judge.talos_versions import SUPPORTED
from guards.kube.capi.control_planes.adapter import Adapter
from guards.kube.fields import text
from guards.kube.ports import Object

Release = tuple[int, int, int]
TESTED: Release = (1, 12, 6)
_RUNNING = re.compile(r"Talos \(v(\d{1,4})\.(\d{1,4})\.(\d{1,4})\)")
_CONTRACT = re.compile(r"v?(\d{1,4})\.(\d{1,4})(?:\.(\d{1,4}))?")


def release(adapter: Adapter, control_plane: Object, machines: Iterable[Object]) -> Release:
    """Return the newest Talos version among a cluster's Nodes and its control plane's `talosVersion`.

    If no Node reports a version, assume that they run the one this project is tested with. `talosVersion` alone is
    unreliable, because it often stays unchanged through many upgrades.
    """
    systems = (_RUNNING.fullmatch(text(each, "status", "nodeInfo", "osImage")) for each in machines)
    running = [(int(each[1]), int(each[2]), int(each[3])) for each in systems if each]
    return max((*(running or [TESTED]), *_of_contract(text(control_plane, *adapter.config_path, "talosVersion"))))


def _of_contract(talos_version: str) -> Iterator[Release]:
    """Yield `talos_version` as (major, minor, patch) if its minor version is a known Talos release.

    Other versions may have no talosctl image.
    """
    found = _CONTRACT.fullmatch(talos_version)
    if found and (int(found[1]), int(found[2])) in SUPPORTED:
        yield int(found[1]), int(found[2]), int(found[3] or 0)


def tag(releases: Iterable[Release]) -> str:
    """Return the talosctl image tag, such as v1.12.6, for the newest of these Talos versions."""
    return "v{}.{}.{}".format(*max(releases))

"""Find the Talos release of a running cluster, which decides the tag of the talosctl image."""

import re
from collections.abc import Iterable

from guards.kube.capi.control_planes.adapter import Adapter
from guards.kube.fields import get_str
from guards.kube.ports import Object
from guards.shared.versions import Version
from workflows.manifests.talosctl_image import newest_release

_OS_IMAGE = re.compile(r"Talos \((.*)\)")


def find_newest_release(adapter: Adapter, control_plane: Object, machines: Iterable[Object]) -> Version:
    """Return the newest Talos version among a cluster's Nodes and its control plane's `talosVersion`."""
    matches = [_OS_IMAGE.fullmatch(get_str(machine, "status", "nodeInfo", "osImage")) for machine in machines]
    contract = get_str(control_plane, *adapter.config_path, "talosVersion")
    return newest_release(installed=[match[1] for match in matches if match], contracts=[contract])

"""Report a `namespace:` in a user's kustomization that moves exported objects out of their own namespaces.

Kustomize applies that field to every object in the folder. A Role or a RolloutPermit would then end up in a
namespace where nothing looks for it. No exported file can opt out, so the user must remove the field.
"""

from collections.abc import Iterable
from pathlib import PurePosixPath

import yaml

from guards.core.wording import join_truncated
from guards.kube.access import ROLLOUT_PERMIT
from workflows.site import RESERVED_OVERLAYS

REMOVE_NAMESPACE_ADVICE = """\
  1. Keep your own objects in {namespace}: write metadata.namespace into each, or move them into a subfolder
     whose kustomization has that line.
  2. Remove the line from this file.
"""
CLUSTER_OVERLAY_ADVICE = """\
  If the Cluster is in {namespace}, set that as its `namespace` in the config file. Keep the line then: without it,
  the pools would be created anew elsewhere, and a tool that prunes would delete the present ones.
  Otherwise:
"""


def find_moved_objects(namespace: str, texts: Iterable[str]) -> tuple[str, ...]:
    """Return the objects in these exported files that name another namespace, RolloutPermits first."""
    permits: list[str] = []
    other_objects: list[str] = []
    for text in texts:
        for manifest in yaml.safe_load_all(text):
            metadata = manifest.get("metadata", {})
            if metadata.get("namespace", namespace) == namespace:
                continue
            name = f"{manifest['kind']} {metadata['namespace']}/{metadata['name']}"
            if manifest["kind"] == ROLLOUT_PERMIT.name:
                permits.append(name)
            else:
                other_objects.append(name)
    return (*permits, *other_objects)


def format_advice(path: PurePosixPath, namespace: str, moved_objects: Iterable[str]) -> str:
    """Return the message for the user. Its steps are ordered so that the user's own objects keep their namespace."""
    names = join_truncated(list(moved_objects))
    cause = f"{path} is yours and sets `namespace: {namespace}`, which moves {names} there."

    steps = REMOVE_NAMESPACE_ADVICE
    is_cluster_overlay = path.parent.name not in RESERVED_OVERLAYS
    if is_cluster_overlay:
        steps = CLUSTER_OVERLAY_ADVICE + steps
    return f"{cause} Before you commit or apply this folder:\n{steps.format(namespace=namespace)}"

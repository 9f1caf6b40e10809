"""Report a `namespace:` in a user's kustomization that moves exported objects out of their own namespaces.

No exported file can opt out of that field, so only the user can fix it.
"""

from collections.abc import Iterable
from pathlib import PurePosixPath

import yaml

from guards.core.wording import few
from guards.kube.access import ROLLOUT_PERMIT
from workflows.site import RESERVED_OVERLAYS

KEEP_YOUR_OWN = """\
  1. Keep your own objects in {namespace}: write metadata.namespace into each, or move them into a subfolder
     whose kustomization has that line.
  2. Remove the line from this file.
"""
OF_A_CLUSTER = """\
  If the Cluster is in {namespace}, set that as its `namespace` in the config file. Keep the line then: without it,
  the pools would be created anew elsewhere, and a tool that prunes would delete the present ones.
  Otherwise:
"""


def moved_by(namespace: str, texts: Iterable[str]) -> tuple[str, ...]:
    """Return the objects in these exported files that name another namespace, RolloutPermits first."""
    permits: list[str] = []
    others: list[str] = []
    for text in texts:
        for manifest in yaml.safe_load_all(text):
            metadata = manifest.get("metadata", {})
            if metadata.get("namespace", namespace) == namespace:
                continue
            name = f"{manifest['kind']} {metadata['namespace']}/{metadata['name']}"
            if manifest["kind"] == ROLLOUT_PERMIT.name:
                permits.append(name)
            else:
                others.append(name)
    return (*permits, *others)


def advice(path: PurePosixPath, namespace: str, moved: Iterable[str]) -> str:
    """Return the cause and the edits, in an order that moves none of the user's objects."""
    cause = f"{path} is yours and sets `namespace: {namespace}`, which moves {few(list(moved))} there."
    steps = KEEP_YOUR_OWN if path.parent.name in RESERVED_OVERLAYS else OF_A_CLUSTER + KEEP_YOUR_OWN
    return f"{cause} Before you commit or apply this folder:\n{steps.format(namespace=namespace)}"

"""Provide local substitutes for the images and release manifests that registries and GitHub would serve, for offline
tests.
"""

import os
from pathlib import Path

from ci.cluster.kind import docker
from ci.cluster.kind.offline import images, releases


def is_offline() -> bool:
    """Return whether this process runs under engine.sh, where local images may take the names of published ones."""
    return bool(os.environ.get("KIND_OFFLINE"))


def provide(folder: Path) -> dict[str, str]:
    """Build the offline images once per Docker daemon, and write the Argo and Cluster API release manifests into
    `folder`.

    Return the environment variables that make the kind setup use them.
    """
    if not docker.shows("docker", "images", "--quiet", images.NODE):
        images.python_base()
        images.load_balancer()
        images.node()
    return {
        "KIND_NODE_IMAGE": images.NODE,
        "ARGO_MANIFEST": str(releases.argo_manifest(folder)),
        "CLUSTERCTL_CONFIG": str(releases.clusterctl_config(folder)),
    }

"""What the default preconditions need and the labs lack."""

import re
import subprocess
from pathlib import Path

from ci.cluster import images, pods
from ci.cluster.settings import pins

OPT_OUTS = {"images": False, "nodeTest": False}
"""The preconditions for which a lab has no stand-in: it reaches no registry, and its Nodes run no pods."""
PUBLISHED = re.compile(r"ghcr\.io/siderolabs/talosctl:v[\w.-]+")


def provide_talosctl(folder: Path) -> None:
    """Give the local talosctl image each published name that the manifests in this folder's overlay use."""
    names = {name for file in (folder / "overlay").rglob("*.yaml") for name in PUBLISHED.findall(file.read_text())}
    if names:
        pods.import_images([images.talosctl_archive()])
        local = f"{images.TALOSCTL}:{pins()['TALOSCTL_VERSION']}"
        subprocess.run([*pods.CTR, "images", "tag", "--force", local, *names], check=True)

"""The talosctl image of the default preconditions, which the test cluster cannot pull."""

import re
import subprocess
from pathlib import Path

from ci.cluster import images, pods
from ci.cluster.settings import pins

PUBLISHED = re.compile(r"ghcr\.io/siderolabs/talosctl:v[\w.-]+")


def provide_talosctl(folder: Path) -> None:
    """Give the local image each published name that the manifests in this folder's overlay use."""
    names = {name for file in (folder / "overlay").rglob("*.yaml") for name in PUBLISHED.findall(file.read_text())}
    if names:
        pods.import_images([images.talosctl_archive()])
        local = f"{images.TALOSCTL}:{pins()['TALOSCTL_VERSION']}"
        subprocess.run([*pods.CTR, "images", "tag", "--force", local, *names], check=True)

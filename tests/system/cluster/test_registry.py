"""The cluster's containerd pulls the step image from a registry, as any cluster does."""

import subprocess
from pathlib import Path

import pytest

from ci.cluster import pods
from ci.image import debian
from ci.image.__main__ import push
from ci.image.build import build_for
from tests.support import registry
from tests.system.cluster.support.management import Management

pytestmark = [pytest.mark.cluster("pods"), pytest.mark.deep]


def pulled(folder: Path) -> tuple[str, str]:
    """Push the step image, pull it by digest, and return containerd's listing of it and that digest."""
    with registry.serving(folder) as address:
        reference = f"{address}/guards:0.1.0"
        image = build_for((debian.HOST,), reference)
        push(image.archive, reference)
        exact = f"{address}/guards@{image.manifest}"
        subprocess.run([*pods.CTR, "images", "pull", "--plain-http", exact], check=True, capture_output=True)
        listed = subprocess.run(
            [*pods.CTR, "images", "ls", f"name=={exact}"], check=True, capture_output=True, text=True
        )
        subprocess.run([*pods.CTR, "images", "rm", exact], check=True, capture_output=True)
    return listed.stdout, image.manifest


def test_containerd_pulls_the_pushed_image_with_the_digest_that_the_build_reported(
    management: Management, tmp_path: Path
) -> None:
    listed, digest = pulled(tmp_path)
    assert f" {digest} " in listed
    assert f"linux/{debian.HOST}" in listed

"""Extract an earlier release from git history."""

import shlex
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

import pytest

from ci.cluster import lifecycle, network, pods
from ci.image.build import build
from tests.system.cluster.support.management import ROOT

WITHOUT_RECORDS, WITHOUT_EXPIRY = "de0afab", "2a84f003"
"""The last releases that did not record replacements, and whose permits did not expire."""
WITHOUT_SAFE_DEFAULTS = "3b3daadd"
"""The last release in which an omitted key turned a safeguard off."""


@dataclass(frozen=True)
class Release:
    tree: Path

    @property
    def python(self) -> tuple[str, ...]:
        """The command that runs Python with this release's packages."""
        return "env", "-C", str(self.tree), f"PYTHONPATH={self.tree}", sys.executable

    def programs(self) -> Path:
        """Return a folder with this release's `capi-rollout` command."""
        (folder := self.tree / "bin").mkdir(exist_ok=True)
        command = shlex.join(("env", f"PYTHONPATH={self.tree}", sys.executable, "-m", "workflows"))
        (folder / "capi-rollout").write_text(f'#!/bin/sh\nexec {command} "$@"\n')
        (folder / "capi-rollout").chmod(0o755)
        return folder

    def step_image(self) -> str:
        """Build this release's step image, give it to the test cluster, and return its reference."""
        with network.outside(), lifecycle.alone():  # parallel processes would write the same archive
            image = build(self.tree)
            pods.import_images([image.archive])
        return image.reference

    def export(self, site: Path) -> None:
        """Run this release's `export`, which writes the overlay beside the config file."""
        command = *self.python, "-m", "workflows", "export", "--site", str(site)
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr


def extracted(folder: Path, commit: str = WITHOUT_RECORDS) -> Release:
    """Extract the release into `folder`. Skips the test in a tree without that commit."""
    command = "git", "-C", ROOT, "archive", commit, "guards", "workflows"
    archive = subprocess.run(command, capture_output=True, check=False)
    if archive.returncode:
        pytest.skip(f"commit {commit} is not in the git history; in a shallow clone, run: git fetch --unshallow")
    subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)
    return Release(folder)

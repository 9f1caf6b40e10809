"""Helpers that simulate a user's GitOps repository with the CLI installed from a wheel, isolated from the source
checkout.
"""

import json
import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from ci.cluster.settings import ROOT, environment
from tests.system.cluster.support.management import LONGEST, Object


def install_wheel(folder: Path) -> Path:
    """Install this tree's wheel, without extras, into a new virtual environment. Return its `bin` directory."""
    pip = sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check"
    subprocess.run([*pip, "wheel", "--no-deps", "--wheel-dir", folder, ROOT], check=True)
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", folder / "venv"], check=True)
    subprocess.run([*pip, "--python", folder / "venv", "install", "--no-compile", *folder.glob("*.whl")], check=True)
    return folder / "venv/bin"


@dataclass(frozen=True)
class Repository:
    path: Path
    programs: Path
    config: Object
    """The content of rollout.yaml. Edit it, then call `export`."""

    @property
    def overlay(self) -> Path:
        return self.path / "overlay/management"

    def shell(self, script: str, **variables: str) -> str:
        """Run commands in the repository and return their output. All must succeed."""
        env = {name: value for name, value in environment().items() if not name.startswith(("PYTHON", "GIT_"))}
        env |= {"PATH": f"{self.programs}:{env['PATH']}", "GIT_CONFIG_GLOBAL": "/dev/null", **variables}
        done = subprocess.run(
            ["bash", "-euc", script], cwd=self.path, env=env, capture_output=True, text=True, timeout=LONGEST
        )
        print(f"$ {script}\n{done.stdout}{done.stderr}", flush=True)
        assert done.returncode == 0, f"{script}: exit code {done.returncode}\n{done.stdout}{done.stderr}"
        return done.stdout.strip()

    def export(self) -> str:
        """Export the config, and return what that prints."""
        (self.path / "rollout.yaml").write_text(json.dumps(self.config, indent=2))
        return self.shell("capi-rollout export 2>&1")

    def delete_leftovers(self, printed: str) -> None:
        """Run the command that an export has printed for the objects of a gate that has ended."""
        (command,) = re.findall(r"once the export is applied: (.*)", printed)
        self.shell(command)

    def commit(self) -> str:
        """Commit all changes and return the revision."""
        author = "-c user.name=Test -c user.email=test@example.org"
        return self.shell(f"git add --all; git {author} commit --quiet --message Update; git rev-parse HEAD")

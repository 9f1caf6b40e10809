"""The real Renovate follows the manual's recipe, up to pull requests that can be merged. See CONTRIBUTING.md.

The tests run only in a network namespace that has nothing but loopback. The recipe is used as printed, except that its
registries are on loopback.
"""

import json
import os
import shutil
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.support.renovate import ALLOWED_COMMANDS, RECIPE
from tests.support.verify.trees import committed, git
from tests.system.renovate.servers import REPOSITORY, Servers, digest

pytestmark = [
    pytest.mark.thorough,
    pytest.mark.skipif(
        not shutil.which("renovate") or [name for _, name in socket.if_nameindex()] != ["lo"],
        reason="needs renovate on PATH, and a network namespace with only loopback",
    ),
]

ROOT = Path(__file__).parents[3]
CONFIG = (ROOT / "rollout.yaml").read_text().replace("v1.36.1", "v1.34.1")
TAGS = {
    "siderolabs/kubelet": ["v1.34.1", "v1.34.2", "v1.34.3-fat", "v1.35.0", "v1.36.0", "v1.37.0", "v1.38.0-rc.0"],
    "siderolabs/talosctl": ["v1.13.9", "v1.13.10", "v1.13.11-beta.0", "v1.14.0"],
    "capi-rollout/guards": ["0.3.0", "0.3.1", "0.3.1-ssh"],
}


@dataclass
class Lab:
    folder: Path
    servers: Servers

    @property
    def clone(self) -> Path:
        return self.folder / "clone"

    def run(self, *command: str, **variables: str) -> subprocess.CompletedProcess[str]:
        environment = {"PATH": f"{self.folder / 'bin'}:{os.environ['PATH']}", "HOME": str(self.folder), **variables}
        return subprocess.run(command, cwd=self.clone, env=environment, capture_output=True, text=True, timeout=600)

    def cli(self, *arguments: str, code: int = 0) -> str:
        done = self.run("capi-rollout", *arguments)
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout + done.stderr

    def publish(self, config_file: str, config: str, recipe: object) -> None:
        (self.clone / config_file).parent.mkdir(parents=True, exist_ok=True)
        (self.clone / config_file).write_text(config.replace("registry.example.org", self.servers.address))
        (self.clone / "renovate.json").write_text(json.dumps(recipe).replace("ghcr.io", self.servers.address))
        self.cli("export", "--site", config_file)
        committed(self.clone)
        git(self.folder, "clone", "-q", "--bare", "clone", "origin")
        git(self.clone, "remote", "add", "origin", str(self.servers.origin))

    def renovate(self) -> set[str]:
        """Run the bot, and return the branches of all its pull requests."""
        done = self.run(
            "renovate",
            REPOSITORY,
            RENOVATE_PLATFORM="gitea",
            RENOVATE_ENDPOINT=f"http://{self.servers.address}",
            RENOVATE_TOKEN="unused",
            RENOVATE_GIT_URL="ssh",
            RENOVATE_BASE_DIR=str(self.folder / "bot"),
            RENOVATE_HOST_RULES=json.dumps([{"hostType": "docker", "insecureRegistry": True}]),
            RENOVATE_FETCH_CHANGE_LOGS="off",
            RENOVATE_PR_HOURLY_LIMIT="0",
            RENOVATE_ALLOWED_COMMANDS=ALLOWED_COMMANDS,
            LOG_LEVEL="debug",
        )
        (self.folder / "renovate.log").write_text(done.stdout)
        assert done.returncode == 0, done.stdout[-5000:] + done.stderr
        git(self.clone, "fetch", "-q", "origin")
        return {pull["head"]["label"].removeprefix("renovate/") for pull in self.servers.pulls}

    def check_out(self, branch: str, config_file: str = "rollout.yaml") -> list[str]:
        """Check out the bot's branch, and return the lines that it has changed in the config file."""
        git(self.clone, "checkout", "-q", "--detach", f"origin/renovate/{branch}")
        diff = git(self.clone, "diff", "-U0", "origin/main", "--", config_file)
        return [" ".join(line[1:].split()) for line in diff.splitlines() if line.startswith("+ ")]


@pytest.fixture
def lab(tmp_path: Path) -> Iterator[Lab]:
    program = tmp_path / "bin/capi-rollout"
    program.parent.mkdir()
    program.write_text(f'#!/bin/sh\nPYTHONPATH="{ROOT}" exec "{sys.executable}" -P -m workflows "$@"\n')
    program.chmod(0o755)
    with Servers(tmp_path / "origin", TAGS) as servers:
        threading.Thread(target=servers.serve_forever, daemon=True).start()
        yield Lab(tmp_path, servers)
        servers.shutdown()


def image_branch(branches: set[str]) -> str:
    (branch,) = (each for each in branches if "guards" in each)
    return branch


def test_self_hosted_renovate_opens_pull_requests_that_pass_verify(lab: Lab) -> None:
    lab.publish("rollout.yaml", CONFIG, RECIPE)
    branches = lab.renovate()
    kubernetes = {f"kubernetes-1.{minor}.x" for minor in (34, 35, 36, 37)}
    assert branches == {*kubernetes, "talos-1.13.x", "talos-1.14.x", image_branch(branches)}

    assert lab.check_out("kubernetes-1.36.x") == ["version: v1.36.0 # Kubernetes"]
    assert "minor-skip" in lab.cli("verify", ".", code=3)
    lab.check_out("kubernetes-1.37.x")  # too new for this Talos, so the bot's export has failed
    assert "cannot be exported" in lab.cli("verify", ".", code=3)

    assert lab.check_out(image_branch(branches)) == ['tag: "0.3.1"']
    assert " export --image" in lab.cli("verify", ".", code=3)
    lab.cli("export", "--image")
    committed(lab.clone)
    lab.cli("verify", ".")
    assert "no machine" in lab.cli("plan", "--git", "origin/main..")

    assert lab.check_out("kubernetes-1.34.x") == ["version: v1.34.2 # Kubernetes"]
    lab.cli("export", "--check")
    lab.cli("verify", ".")
    assert "7 machines" in lab.cli("plan", "--git", "origin/main..")

    # The merge makes the other branches conflict, in the checksums at least. The bot then exports them again.
    git(lab.clone, "push", "-q", "origin", "HEAD:main")
    lab.renovate()
    assert lab.check_out("talos-1.13.x") == ["image: ghcr.io/siderolabs/installer:v1.13.10 # Talos"]
    lab.cli("export", "--check")
    lab.cli("verify", ".")


def test_without_the_task_verify_fails_until_somebody_exports(lab: Lab) -> None:
    """The config file is in a folder, pins the image by its digest, and has the same version twice."""
    config_file = "metal/rollout.yaml"
    config = CONFIG.replace('"0.3.0"\n', f'"0.3.0"\n  digest: {digest("0.3.0")}\n')
    config = config.replace("replicas: 4\n", "replicas: 4\n        version: v1.34.1             # Kubernetes\n")
    rules = [{key: rule[key] for key in rule.keys() - {"postUpgradeTasks"}} for rule in RECIPE["packageRules"]]
    lab.publish(config_file, config, RECIPE | {"packageRules": rules})
    branches = lab.renovate()

    assert lab.check_out(image_branch(branches), config_file) == ['tag: "0.3.1"', f"digest: {digest('0.3.1')}"]
    assert lab.check_out("kubernetes-1.34.x", config_file) == ["version: v1.34.2 # Kubernetes"] * 2
    for branch in (image_branch(branches), "talos-1.13.x", "kubernetes-1.34.x"):
        lab.check_out(branch)
        assert f" export --site {config_file}" in lab.cli("verify", ".", code=3)
        lab.cli("export", "--site", config_file)
        committed(lab.clone)
        lab.cli("verify", ".")

"""Tests that the commands of docs/install.md, each run in a clean shell, lead to an enforced rollout.

Docker Hub is unreachable, so `scripts/image` builds the image without a container engine, for one architecture. `init`
is limited to one workload cluster, because other tests share the management cluster. `connect` is left out, because the
in-memory workload cluster serves neither ServiceAccounts nor volumes; test_connect.py covers it.
"""

import os
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from ci.cluster import images, network, pods
from ci.cluster.settings import BIN, pins
from ci.image import build, debian
from tests.support import registry
from tests.system.cluster.gate.judge import judging
from tests.system.cluster.gate.lab import CLUSTER, CP, WEB, Lab
from tests.system.cluster.gate.provision import without_installation
from tests.system.cluster.management import LONGEST, ROOT, Management, Run, wait_for, whoami

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep, pytest.mark.timeout(2400)]

PAGE = (ROOT / "docs/install.md").read_text(encoding="utf-8")
INSTALL, _, INIT, _, EXPORT, APPLY = re.findall(r"```sh\n(pipx .*?)\n```", PAGE, re.DOTALL)[0].splitlines()
(PUSH,) = re.findall(r"`(scripts/image --push [^`]+)`", PAGE)
DOWNLOADS = re.compile(r"PIP_\w+|SSL_CERT_\w+|(?i:(https?|no)_proxy)")
"""The pattern of the environment variable names that pip may need to reach its package index."""


@dataclass(frozen=True)
class Shell:
    home: Path
    variables: dict[str, str]

    def __call__(self, command: str, folder: str = "gitops") -> subprocess.CompletedProcess[str]:
        clean = ["env", "-i", *(f"{name}={value}" for name, value in self.variables.items()), "sh", "-ec", command]
        done = subprocess.run(clean, cwd=self.home / folder, capture_output=True, text=True, timeout=LONGEST)
        print(f"$ {command}\n{done.stdout}{done.stderr}", flush=True)
        assert done.returncode == 0, f"{command}: exit code {done.returncode}"
        return done


@pytest.fixture
def shell(management: Management, tmp_path: Path) -> Iterator[Shell]:
    """Yield a clean shell whose new home has pipx, a clone of the last commit and an empty GitOps folder, with a local
    image registry.
    """
    (tmp_path / "gitops").mkdir()
    for cached in (*build.CACHE.parent.glob("venv-*"), *build.CACHE.glob("debian-*"), *build.CACHE.glob("libraries-*")):
        link = tmp_path / ".cache/capi-rollout" / cached.relative_to(build.CACHE.parent)
        link.parent.mkdir(parents=True, exist_ok=True)
        link.symlink_to(cached)
    with registry.serving(tmp_path) as address:
        variables = {name: value for name, value in os.environ.items() if DOWNLOADS.fullmatch(name)} | {
            "HOME": str(tmp_path),
            "PATH": f"{tmp_path}/.local/bin:{BIN}:/usr/local/bin:/usr/bin:/bin",
            "PIP_COMPILE": "false",  # most of the installation time
            "KUBECONFIG": str(management.kubeconfig),
            "REPO": (tmp_path / "clone").as_uri(),
            "IMAGE": f"{address}/capi-rollout/guards:{tmp_path.name}",
        }
        typed, python = Shell(tmp_path, variables), shlex.quote(sys.executable)
        with network.outside():
            typed(f"git clone --quiet {shlex.quote(str(ROOT))} clone && clone/scripts/image --help > /dev/null", ".")
            typed(f"{python} -m venv pipx && pipx/bin/pip install --quiet pipx", ".")
            typed("mkdir -p .local/bin && ln -s ~/pipx/bin/pipx .local/bin", ".")
        yield typed


def adapt_to_the_test_cluster(management: Management, config: Path) -> None:
    """Use the local talosctl image, and name the user of the core controller, which does not run in a pod here."""
    pods.import_images([images.talosctl_archive()])
    settings = yaml.safe_load(config.read_text())
    settings["preconditions"]["talosctl"] = {"name": images.TALOSCTL, "tag": pins()["TALOSCTL_VERSION"]}
    del settings["preconditions"]["localVolumes"]
    config.write_text(yaml.safe_dump(settings | {"clusterApiUser": whoami(management)}))


@pytest.mark.parametrize("source", ["git", "wheel"])
def test_documented_install_commands_lead_to_an_enforced_rollout(
    management: Management, shell: Shell, source: str
) -> None:
    with network.outside():
        if source == "wheel":
            shell("pipx/bin/pip wheel --quiet --no-deps ./clone", ".")
        shell(INSTALL if source == "git" else "pipx install ~/*.whl")
    shell(f"{PUSH} --arch {debian.HOST}", "clone")
    with without_installation(management, {CP: 3, WEB: 1}) as namespace:
        shell(f"{INIT} --cluster {namespace}/{CLUSTER} --namespace {namespace}")
        adapt_to_the_test_cluster(management, shell.home / "gitops/rollout.yaml")
        shell(EXPORT)
        shell(APPLY)

        wait_for("a live gate", lambda: "admission-gate" not in shell("capi-rollout doctor -o name || :").stdout, 60, 5)
        with judging(management.api, namespace, CLUSTER) as judge:
            lab = Lab(management, namespace, shell.home / "gitops/rollout.yaml", {}, judge)
            lab.commit(1, CP, WEB)
            lab.assert_held()
            name = shell(f"capi-rollout submit --cluster {CLUSTER} -o name").stdout.strip().split("/")[-1]
            lab.finish(Run(management, name, namespace))
            assert (lab.available(CP, 1), lab.available(WEB, 1), len(lab.seen.grants)) == (3, 1, 4)
        used = {each["image"] for pod in management.list("pods", namespace) for each in pod["spec"]["containers"]}
        assert shell.variables["IMAGE"] in used

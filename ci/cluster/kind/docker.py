"""Manage the kind node's Docker container: query its state, create or remove it, and load images."""

import shutil
import subprocess
import sys
from pathlib import Path

from ci.cluster.images import IMAGES, single_program
from ci.cluster.settings import KIND, ClusterError, environment

NAME = "capi-rollout"
NODE = f"{NAME}-control-plane"
KUBECONFIG = KIND / "kubeconfig"
CLUSTER_LABEL = "io.x-k8s.kind.cluster"


def check(*programs: str) -> None:
    """Raise ClusterError unless the programs are on PATH and a Docker daemon responds."""
    if missing := [each for each in programs if not shutil.which(each, path=environment()["PATH"])]:
        raise ClusterError(f"not on PATH: {', '.join(missing)}; next: install what is missing, or leave out --provider")
    if reason := silence():
        raise ClusterError(f"no Docker daemon answers ({reason}); next: start Docker, or leave out --provider")


def silence() -> str:
    """Return why the Docker daemon is unreachable. Empty if it responds."""
    if not shutil.which("docker"):
        return "docker is not on PATH"
    asked = subprocess.run(["docker", "version"], capture_output=True, text=True, check=False)
    return (asked.stderr.strip() or "without a reason") if asked.returncode else ""


def state() -> str:
    """Return the node's state: `missing`, `half-made`, or Docker's own, such as `running` or `exited`.

    `half-made` means that there is no kubeconfig, which kind writes last.
    """
    found = shows("docker", "ps", "--all", "--filter", f"name=^/{NODE}$", "--format", "{{.State}}").strip()
    if not found:
        return "missing"
    return found if KUBECONFIG.exists() else "half-made"


def create(image: str, config: Path) -> None:
    KUBECONFIG.unlink(missing_ok=True)
    where = ("--name", NAME, "--kubeconfig", str(KUBECONFIG), "--config", str(config))
    run("kind", "create", "cluster", *where, "--image", image, "--wait", "120s")


def remove() -> None:
    """Remove the node's container and volumes, like `kind delete cluster`. Do nothing if it does not exist."""
    if state() != "missing":
        shows("docker", "rm", "--force", "--volumes", NODE)


def remove_machines() -> None:
    """Remove the Docker containers of the workload clusters that `scripts/cluster nodes` created."""
    for lab in KIND.glob("nodes/*"):
        if found := shows("docker", "ps", "--all", "--quiet", "--filter", f"label={CLUSTER_LABEL}={lab.name}").split():
            shows("docker", "rm", "--force", "--volumes", *found)


def load_program(reference: str, program: Path) -> None:
    """Build an image from one static binary and load it into the kind node."""
    archive = IMAGES / f"{reference.rpartition('/')[2].replace(':', '-')}.tar"
    if not archive.exists():
        IMAGES.mkdir(parents=True, exist_ok=True)
        single_program(archive, reference, program.name, program, f"/{program.name}")
    run("kind", "load", "image-archive", str(archive), "--name", NAME)


def shows(*command: str) -> str:
    """Run a command and return its stdout. Raise ClusterError if it fails."""
    done = subprocess.run(command, env=environment(), capture_output=True, text=True, check=False)
    if done.returncode:
        raise ClusterError(f"{' '.join(command)}: {done.stderr.strip()}; next: docker ps --all")
    return done.stdout


def run(*command: str, **variables: str) -> None:
    """Run a command against the kind cluster with extra environment variables, sending its output to stderr."""
    done = subprocess.run(command, env=environment() | variables, stdout=sys.stderr, check=False)
    if done.returncode:
        raise ClusterError(f"{' '.join(command)} ended with {done.returncode}, see above; next: the same command again")

"""Helpers that run short-lived system commands for the test cluster."""

import subprocess

from ci.cluster.settings import ClusterError


def quiet(*command: str) -> str:
    """Return the output of a command that is allowed to fail."""
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout


def required(*command: str) -> None:
    """Run a command; raise ClusterError if it fails."""
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise ClusterError(f"{' '.join(command)}: {done.stderr.strip()}; next, as root: scripts/install --cluster")

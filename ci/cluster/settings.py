"""Shared settings of the test cluster: paths, pinned versions, names and addresses."""

import os
import subprocess
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
HERE = Path(__file__).resolve().parent
SITE = HERE / "site/rollout.yaml"
"""The config file from which those of the labs are derived."""
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "capi-rollout"
"""The cache folder for binaries, images and rendered manifests, shared between runs and clones."""
BIN = Path(os.environ.get("CLUSTER_BIN") or CACHE / "bin")
STATE = Path("/var/tmp/capi-rollout-cluster")  # noqa: S108  fixed on purpose: one cluster per machine, found after a crash
"""The folder for the running cluster's keys, data, logs and process records. `down --purge` removes it."""
PKI = STATE / "pki"
LOGS = STATE / "logs"
SOCKET = Path("/run/capi-rollout-cluster/containerd.sock")  # a short path: unix sockets end at 108 bytes
KUBECONFIG = PKI / "admin.kubeconfig"
KIND = Path("/var/tmp/capi-rollout-kind")  # noqa: S108  fixed for the same reason
"""The folder with the kind cluster's kubeconfig. It exists only while the test cluster runs on kind."""

LEVELS = ("api", "argo", "pods", "capi", "events", "gitops")
"""The component groups ("levels") of the test cluster, in start order. Starting one also starts all earlier ones."""
NODE = "node0"
NETWORK = "capi-rollout-cluster"
"""The name shared by the test cluster's CNI network, its cgroup and its network namespace."""
NETNS = Path("/run/netns") / NETWORK
NODE_IP = "10.89.0.1"
API_PORT = 6443
BRIDGE = "cni-rollout0"
POD_CIDR = "10.244.0.0/24"
SERVICE_CIDR = "10.96.0.0/16"
API_SERVICE = "10.96.0.1"
TALOS_SUBNET = "10.90"
"""The first two octets of the simulated Talos machines' IP addresses.

The addresses are local to the test cluster's network namespace, and reachable from its pods.
"""
ARGO_NAMESPACE = "argo"


class ClusterError(Exception):
    """A test cluster error. The message gives the cause and the next command to run."""


@cache
def pins() -> dict[str, str]:
    """Return the pinned versions in versions.env, by variable name."""
    lines = (HERE / "versions.env").read_text().splitlines()
    return dict(line.split("=", 1) for line in lines if line and not line.startswith("#"))


def node_ip() -> str:
    """Return the IP address at which pods reach the test cluster's node.

    If the cluster has no network namespace, this is the host's primary address.
    """
    if NETNS.exists():
        return NODE_IP
    # 192.0.2.1 (TEST-NET-1) is never contacted; the kernel only looks up the route.
    route = subprocess.run(["ip", "-4", "-o", "route", "get", "192.0.2.1"], capture_output=True, text=True, check=False)
    words = route.stdout.split()
    if "src" in words:
        return words[words.index("src") + 1]
    found = subprocess.run(["hostname", "-I"], capture_output=True, text=True, check=True).stdout.split()
    if not found:
        raise ClusterError("this machine has no IPv4 address, but pods must reach the API server: run `ip -4 address`")
    return found[0]


def kubeconfig() -> Path:
    """Return the kubeconfig path of the running test cluster, on kind or as processes."""
    return KIND / "kubeconfig" if KIND.exists() else KUBECONFIG


def environment() -> dict[str, str]:
    """Return the environment for child processes: the cluster's binaries first on PATH, and only its kubeconfig."""
    return {**os.environ, "PATH": f"{BIN}:{os.environ['PATH']}", "KUBECONFIG": str(kubeconfig())}

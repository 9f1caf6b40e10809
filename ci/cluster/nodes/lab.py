"""Create a test workload cluster of real kubeadm nodes in Docker, its kind management cluster, and its rollout.yaml."""

import base64
import json
import os
import re
import shutil
import tempfile
import threading
from pathlib import Path
from string import Template

import yaml

from ci.cluster import kube
from ci.cluster.kind import cluster as kind
from ci.cluster.kind import docker, pulled
from ci.cluster.kind.offline import registry
from ci.cluster.processes import say
from ci.cluster.settings import KIND, SITE, ClusterError
from guards import __version__

HERE = Path(__file__).parent
SOCKET = "/var/run/docker.sock"
SOCKET_MOUNT = {"hostPath": SOCKET, "containerPath": SOCKET}
"""The kind node's mount of the Docker socket, through which Cluster API's Docker backend creates machines."""
CONTROL_PLANE_TAINT = {"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"}
PRELOADED_IMAGE = f"localhost/capi-rollout/guards:{__version__}"
"""The step image on the nodes of a cluster without workers. `install` refuses its usual name, a placeholder."""
NAME = r"[a-z]([a-z0-9-]{0,18}[a-z0-9])?"
"""The pattern of a valid test cluster name. The name must be short, because it is part of each node's host name."""


def up(name: str) -> None:
    """Create the kind management cluster and the named workload cluster if missing, and wait until all machines are
    Ready.
    """
    if not re.fullmatch(NAME, name):
        raise ClusterError(f"{name!r} is not a DNS label of up to 20 characters; next: scripts/cluster nodes")
    docker.check("docker")
    management_cluster()
    create(name, pulled.node_image())


def create(name: str, image: str, control_planes: int = 3, workers: int = 3, static_pod: str = "") -> None:
    """Create the workload cluster from this node image if it is missing, and wait until all machines are Ready.

    `static_pod` is the manifest of a further static pod for the control-plane machines.
    """
    folder(name).mkdir(parents=True, exist_ok=True)
    (folder(name) / "rollout.yaml").write_text(yaml.safe_dump(site(name), sort_keys=False))
    pools = {f"kubeadmcontrolplane/{name}-cp": control_planes}
    if workers:
        pools[f"machinedeployment/{name}-workers"] = workers
    else:
        docker.shows("docker", "tag", kind.STEP_IMAGE, PRELOADED_IMAGE)
    existing = kube.kubectl("-n", name, "get", *pools, "--ignore-not-found", "-o", "name").split()
    if len(existing) < len(pools):
        kube.apply(manifest(name, image, control_planes, workers, static_pod))
    say(f"waiting for the machines; watch them: kubectl -n {name} get machines -w")
    for pool, count in pools.items():
        kube.kubectl("-n", name, "wait", pool, f"--for=jsonpath={{.status.readyReplicas}}={count}", "--timeout=20m")
    encoded = kube.kubectl("-n", name, "get", "secret", f"{name}-kubeconfig", "-o", "jsonpath={.data.value}")
    (folder(name) / "kubeconfig").touch(mode=0o600)
    (folder(name) / "kubeconfig").write_bytes(base64.b64decode(encoded))
    say(f"{name} is up; its kubeconfig and rollout.yaml are in {folder(name)}")


def remove(name: str) -> None:
    """Remove a workload cluster, healthy or not, with its gate, its namespace and its folder."""
    policies = "validatingadmissionpolicybindings,validatingadmissionpolicies"
    gate = [each for each in kube.kubectl("get", policies, "-o", "name").split() if each.endswith(f".{name}")]
    if gate:
        kube.kubectl("delete", *gate)
        threading.Event().wait(5)  # the API server enforces deleted policies for up to a second more
    shutil.rmtree(folder(name), ignore_errors=True)
    kube.kubectl("-n", name, "delete", "cluster", name, "--ignore-not-found", "--timeout=10m")
    kube.kubectl("delete", "namespace", name, "--ignore-not-found", "--timeout=5m")


def folder(name: str) -> Path:
    return KIND / "nodes" / name


def management_cluster() -> None:
    """Start the kind management cluster with the Docker socket mounted. In offline mode, build the images first."""
    if docker.state() not in ("missing", "half-made"):
        mounts = docker.shows("docker", "inspect", "--format", "{{range .Mounts}}{{.Destination}} {{end}}", docker.NODE)
        if SOCKET not in mounts.split():
            raise ClusterError(f"{docker.NODE} has no access to Docker; next: scripts/cluster down, then this command")
    with tempfile.TemporaryDirectory() as scratch:
        if registry.is_offline():
            os.environ.update(registry.provide(Path(scratch)))
        config = Path(scratch, "kind.yaml")
        nodes = [{"role": "control-plane", "extraMounts": [SOCKET_MOUNT]}]
        config.write_text(yaml.safe_dump(yaml.safe_load(kind.CONFIG.read_text()) | {"nodes": nodes}))
        kind.up("capi", (), config)


def manifest(name: str, image: str, control_planes: int, workers: int, static_pod: str) -> str:
    """Return the cluster's objects. Without workers, the control plane accepts every pod, including those of a run."""
    version = docker.shows("docker", "run", "--rm", "--entrypoint=cat", image, "/kind/version").strip()
    text = (HERE / "cluster.yaml").read_text()
    if workers:
        text += "---\n" + (HERE / "workers.yaml").read_text()
    network = base64.b64encode((HERE / "network.sh").read_bytes()).decode()
    files = [{"path": "/etc/lab-network.sh", "encoding": "base64", "content": network}]
    if static_pod:
        content = base64.b64encode(static_pod.encode()).decode()
        files.append({"path": "/etc/kubernetes/manifests/lab.yaml", "encoding": "base64", "content": content})
    return Template(text).substitute(
        name=name,
        image=image,
        version=version,
        network=network,
        files=json.dumps(files),
        control_planes=control_planes,
        surge=0 if control_planes >= 3 else 1,  # the provider's own rule
        workers=workers,
        taints=json.dumps([CONTROL_PLANE_TAINT] if workers else []),
        preloaded=json.dumps([] if workers else [PRELOADED_IMAGE]),
    )


def site(name: str) -> dict[str, object]:
    """Return the content of rollout.yaml for the named test cluster.

    Its Workflows run in the cluster's own namespace.
    """
    infrastructure = {"version": "v1beta2", "machines": "DevMachine", "templates": "DevMachineTemplate"}
    shared: dict[str, object] = yaml.safe_load(SITE.read_text())
    return shared | {
        "image": {"tag": __version__},
        "controlPlaneProvider": "kubeadm",
        "argo": {"namespace": name},
        "clusters": [{"name": name, "namespace": name, "infrastructure": infrastructure}],
    }

"""The subcommands of scripts/cluster for a kind cluster. `up` is idempotent, even after an interruption."""

import json
import shutil
from collections.abc import Iterable
from pathlib import Path
from time import monotonic

from ci.cluster import argo, kube, render
from ci.cluster.kind import docker, pulled, talos
from ci.cluster.lifecycle import alone
from ci.cluster.processes import pause, records, say
from ci.cluster.settings import ARGO_NAMESPACE, HERE, KIND, ClusterError
from guards import __version__
from workflows.site import Image

PROGRAMS = {"api": (), "argo": (), "pods": (), "capi": ("clusterctl", "go")}
"""The programs that each level (set of components) of the test cluster needs besides docker, kind and kubectl.

Go builds talos-lab. On kind, the levels `argo` and `pods` are the same.
"""
CONFIG = HERE / "kind/config.yaml"
STEP_IMAGE = Image(tag=__version__).reference
PATIENCE = 120
"""Seconds to wait for a started node to become Ready."""


def up(level: str, talos_lab_flags: tuple[str, ...], config: Path = CONFIG) -> None:
    """Start the kind cluster and install the components of `level`.

    `config` is the config file for `kind create cluster`.
    """
    if level not in PROGRAMS:
        raise ClusterError(f"level {level} is not made with kind; next: leave out --provider")
    docker.check("docker", "kind", "kubectl", *PROGRAMS[level])
    with alone():
        if records():
            raise ClusterError("there is one cluster per machine, and it runs as processes; next: scripts/cluster down")
        KIND.mkdir(exist_ok=True)
        whole_node(config)
        if level != "api":
            settings_of_tests()
            pulled.argo_workflows()
            step_image()
        if level == "capi":
            pulled.cluster_api()
            talos.up(talos_lab_flags)
        kube.kubectl("wait", "deployments", "--all", "-A", "--for=condition=Available", "--timeout=300s")
    say(f'up on kind at level {level}; next: eval "$(scripts/cluster env)"')


def whole_node(config: Path) -> None:
    """Ensure that the kind node is Ready: recreate it if it is missing or incomplete, and start it if it is stopped."""
    match docker.state():
        case "running":
            pass
        case "missing" | "half-made":
            docker.remove()
            docker.create(pulled.node_image(), config)
        case _:
            docker.shows("docker", "start", docker.NODE)
            wait_ready()
            renew_pods()
    wait_ready()


def renew_pods() -> None:
    """Restart all Deployments and wait for them, because pod status is stale after the node restarts."""
    found = json.loads(kube.kubectl("get", "deployments", "-A", "-o", "json"))["items"]
    for verb in (["restart"], ["status", "--timeout=300s"]):
        for namespace in sorted({each["metadata"]["namespace"] for each in found}):
            kube.kubectl("-n", namespace, "rollout", *verb, "deployments")


def wait_ready() -> None:
    deadline = monotonic() + PATIENCE
    while True:
        try:
            kube.kubectl("wait", "nodes", "--all", "--for=condition=Ready", "--timeout=10s")
        except ClusterError as error:  # the API server may not be up yet
            if monotonic() > deadline:
                raise ClusterError(f"the node is not Ready: {error}; next: scripts/cluster down, up again") from error
            pause(1)
        else:
            return


def settings_of_tests() -> None:
    """Create Argo's namespace, its controller's ConfigMap and the RBAC that lets test Workflows report results.

    They have their own field manager, so that applying Argo's release, whose ConfigMap is empty, keeps the settings.
    """
    namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": ARGO_NAMESPACE}}
    kube.apply(render.as_list([namespace, *argo.settings()]), "--field-manager=test-cluster")


def step_image() -> str:
    """Build the image for the workflow's pods from this checkout, load it into kind, and return its name.

    The name is the one that the generated WorkflowTemplate uses.
    """
    pulled.step_image(STEP_IMAGE)
    return STEP_IMAGE


def down() -> None:
    """Remove the kind cluster completely, with or without --purge."""
    with alone():
        if reason := docker.silence():
            raise ClusterError(
                f"the node cannot be removed, no Docker daemon answers ({reason}); next: start Docker, or rm -r {KIND}"
            )
        docker.remove_machines()
        docker.remove()
        shutil.rmtree(KIND)
    say("down")


def status() -> tuple[list[str], bool]:
    """Return status lines for the node and each Deployment, and whether all of them are running."""
    state = docker.silence() or docker.state()
    if state != "running":
        return [f"{docker.NODE:<80}  {state}; next: scripts/cluster up --provider kind, or down"], False
    found = list(deployments(json.loads(kube.kubectl("get", "deployments", "-A", "-o", "json"))["items"]))
    lines = [f"{name:<80}  {available}/{wanted}" for name, available, wanted in found]
    return [f"{docker.NODE:<80}  running", *lines], all(available >= wanted for _, available, wanted in found)


def deployments(items: Iterable[render.Object]) -> Iterable[tuple[str, int, int]]:
    """Yield (name, available replicas, desired replicas) for each Deployment."""
    for each in items:
        name = f"{each['metadata']['namespace']}/{each['metadata']['name']}"
        yield name, each["status"].get("availableReplicas", 0), each["spec"]["replicas"]

"""Install components into the kind cluster: the node image, Argo, Cluster API (by clusterctl) and the step image.

Docker builds the step image. The other three are downloaded, and can be overridden with the environment variables
KIND_NODE_IMAGE, ARGO_MANIFEST (a file or a URL) and CLUSTERCTL_CONFIG (a file).
"""

import json
import os
from collections.abc import Iterator, Mapping

from ci.cluster import kube
from ci.cluster.kind import docker
from ci.cluster.render import Object
from ci.cluster.settings import ARGO_NAMESPACE, ROOT, ClusterError, pins

ARGO_RELEASE = "https://github.com/argoproj/argo-workflows/releases/download/{version}/install.yaml"
LABEL = "cluster.x-k8s.io/provider"
PROVIDERS = {
    "cluster-api": "CAPI_VERSION",
    "bootstrap-kubeadm": "CAPI_VERSION",
    "control-plane-kubeadm": "CAPI_VERSION",
    "infrastructure-docker": "CAPI_VERSION",  # with the in-memory machines
    "bootstrap-talos": "CABPT_VERSION",
    "control-plane-talos": "CACPPT_VERSION",
}
"""Maps each Cluster API provider's label to the variable in versions.env that holds its pinned version."""


def node_image() -> str:
    return os.environ.get("KIND_NODE_IMAGE") or pins()["KIND_NODE_IMAGE"]


def step_image(reference: str) -> None:
    docker.run("docker", "build", "--file", str(ROOT / "ci/image/Containerfile"), "--tag", reference, str(ROOT))
    docker.run("kind", "load", "docker-image", reference, "--name", docker.NAME)


def argo_workflows() -> None:
    """Install the pinned Argo Workflows release, unless it is already installed."""
    images = "jsonpath={.items[*].spec.template.spec.containers[*].image}"
    running = kube.kubectl("-n", ARGO_NAMESPACE, "get", "deployments", "-o", images)
    version = pins()["ARGO_WF_VERSION"]
    if not argo_stands(running.split(), version):
        source = os.environ.get("ARGO_MANIFEST") or ARGO_RELEASE.format(version=version)
        docker.run("kubectl", "apply", "--server-side", "--force-conflicts", "-n", ARGO_NAMESPACE, "-f", source)


def argo_stands(images: list[str], version: str) -> bool:
    """Return whether the images of Argo's controller and server both have this version.

    Those two Deployments are applied last, so this shows that the installation is complete.
    """
    return len(images) == 2 and all(image.endswith(f":{version}") for image in images)


def cluster_api() -> None:
    """Install Cluster API and its providers if none is present.

    Raise ClusterError if an existing installation lacks a provider or has other versions than versions.env, because
    clusterctl cannot complete a partial installation.
    """
    wanted = {provider: pins()[pin] for provider, pin in PROVIDERS.items()}
    found = standing(json.loads(kube.kubectl("get", "deployments", "-A", "-l", LABEL, "-o", "json"))["items"])
    if not found:
        docker.run(*init(wanted, os.environ.get("CLUSTERCTL_CONFIG", "")), CLUSTER_TOPOLOGY="true")
    elif wrong := list(differences(found, wanted)):
        raise ClusterError(
            f"Cluster API is not as pinned: {', '.join(wrong)}; next: scripts/cluster down, then the same command again"
        )


def standing(deployments: list[Object]) -> dict[str, str]:
    """Return the version of each installed provider, by provider label."""
    return {
        each["metadata"]["labels"][LABEL]: each["spec"]["template"]["spec"]["containers"][0]["image"].rpartition(":")[2]
        for each in deployments
    }


def differences(found: Mapping[str, str], wanted: Mapping[str, str]) -> Iterator[str]:
    """Yield a message for each provider that is missing or has the wrong version."""
    for provider, version in wanted.items():
        if provider not in found:
            yield f"{provider} is missing"
        elif found[provider] != version:
            yield f"{provider} is {found[provider]}, not {version}"


def init(wanted: Mapping[str, str], config: str) -> list[str]:
    """Return the `clusterctl init` command for exactly these providers."""
    command = ["clusterctl", "init", "--wait-providers", *(["--config", config] if config else [])]
    for provider, version in wanted.items():
        kind, _, name = provider.rpartition("-")
        command += (
            ["--core", f"cluster-api:{version}"] if provider == "cluster-api" else [f"--{kind}", f"{name}:{version}"]
        )
    return command

"""Test cluster level `gitops`: Argo CD's application controller, repo server and Redis, syncing from `file://`
repositories.
"""

import secrets
import socket

from ci.cluster import events, kube, network, render
from ci.cluster.processes import Program, run
from ci.cluster.settings import BIN, STATE, ClusterError, pins

MODULE = "github.com/argoproj/argo-cd/v3"
NAMESPACE = "argocd"
DATA = STATE / "argocd"
REDIS, REPO_SERVER, REPO_METRICS, CONTROLLER_METRICS = 16379, 18081, 18084, 18082
BUS = events.Nats("gitops-nats", 14223, 18223)
"""A separate NATS server for the orchestrator installation that Argo CD syncs.

On a shared server, Sensors with the same name would consume each other's events.
"""
RESTARTABLE = frozenset(("redis", "argocd-repo-server", "argocd-application-controller"))
"""Processes that hold only caches. If one has died, `up` restarts it and keeps the cluster."""


def listens(port: int) -> bool:
    with network.inside(), socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def redis() -> Program:
    binary = BIN / "redis-server"
    if not binary.exists():
        raise ClusterError("Argo CD needs Redis, which is not installed; next: scripts/install --gitops")
    argv = (str(binary), "--bind", "127.0.0.1", "--port", str(REDIS), "--save", "", "--dir", str(DATA))
    return Program("redis", argv, lambda: listens(REDIS))


def component(name: str, port: int, flags: str) -> Program:
    """Return the Program for one Argo CD component. All share one binary, and an environment variable selects one."""
    env = {
        "ARGOCD_BINARY_NAME": name,
        "ARGOCD_FAKE_IN_CLUSTER": "true",  # https://kubernetes.default.svc means the cluster of $KUBECONFIG
        "ARGOCD_GPG_ENABLED": "false",
        "ARGOCD_PLUGINSOCKFILEPATH": str(DATA),
        "HOME": str(DATA),
        "TMPDIR": str(DATA),
    }
    argv = (str(BIN / "argocd"), "--redis", f"127.0.0.1:{REDIS}", "--logformat", "text", *flags.split())
    return Program(name, argv, lambda: listens(port), env)


def programs() -> tuple[Program, ...]:
    repo_server = f"--address 127.0.0.1 --port {REPO_SERVER} --metrics-port {REPO_METRICS}"
    controller = f"""--namespace {NAMESPACE} --repo-server 127.0.0.1:{REPO_SERVER} --metrics-port {CONTROLLER_METRICS}
        --persist-resource-health"""  # in the Application's status, because there is no argocd-server to query
    return (
        BUS.program(),
        redis(),
        component("argocd-repo-server", REPO_SERVER, repo_server),
        component("argocd-application-controller", CONTROLLER_METRICS, controller),
    )


def objects() -> list[render.Object]:
    """Return the CRDs and default configuration of the Argo CD release."""
    version = pins()["GITOPS_ARGO_CD_VERSION"]

    def make() -> list[render.Object]:
        folder = f"{render.module_folder(MODULE, version)}/manifests"
        config = render.in_namespace(render.kustomize(f"{folder}/base/config"), NAMESPACE)
        return [*render.kustomize(f"{folder}/crds"), *config]

    found = render.cached(f"argocd-{version}", make)
    (secret,) = (each for each in found if each["kind"] == "Secret")
    secret["stringData"] = {"server.secretkey": secrets.token_hex()}
    return found


def default_project() -> render.Object:
    """Return the `default` AppProject, which argocd-server would create on its first start."""
    return {
        "apiVersion": "argoproj.io/v1alpha1",
        "kind": "AppProject",
        "metadata": {"name": "default", "namespace": NAMESPACE},
        "spec": {
            "sourceRepos": ["*"],
            "destinations": [{"server": "*", "namespace": "*"}],
            "clusterResourceWhitelist": [{"group": "*", "kind": "*"}],
        },
    }


def up() -> None:
    DATA.mkdir(exist_ok=True)
    namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}}
    kube.apply(render.as_list([namespace, *objects()]))
    kube.kubectl("wait", "crd", "--all", "--for=condition=Established", "--timeout=300s")
    kube.apply(render.as_list([default_project()]))
    run(*programs())

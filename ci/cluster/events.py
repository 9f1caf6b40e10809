"""Test cluster level `events`: the Argo Events controller in a pod, and a local NATS process for its EventBus.

The EventBus `default` points to that process, because a managed one needs registry images and cluster DNS. Only the
image and its pull policy differ from the release.
"""

from dataclasses import dataclass

from ci.cluster import kube, pods, render
from ci.cluster.images import IMAGES, single_program
from ci.cluster.processes import Program, run
from ci.cluster.settings import ARGO_NAMESPACE, BIN, STATE, node_ip, pins

MODULE = "github.com/argoproj/argo-events"
NAMESPACE = "argo-events"
NATS, MONITOR = 14222, 18222


def image() -> str:
    return f"localhost/argo-events:{pins()['ARGO_EVENTS_VERSION']}"


@dataclass(frozen=True)
class Nats:
    """A NATS server, and the EventBus that points to it."""

    name: str
    port: int
    monitor: int

    def program(self) -> Program:
        flags = f"""--addr 0.0.0.0 --port {self.port} --http_port {self.monitor}
            --jetstream --store_dir {STATE / "nats" / self.name}"""
        argv = (str(BIN / "nats-server"), *flags.split())
        return Program(self.name, argv, lambda: kube.http_ok(f"http://127.0.0.1:{self.monitor}/healthz"))

    def event_bus(self, namespace: str) -> render.Object:
        stream = "maxMsgs: 5000\nmaxAge: 1h\nreplicas: 1\nduplicates: 60s\n"
        return {
            "apiVersion": "argoproj.io/v1alpha1",
            "kind": "EventBus",
            "metadata": {"name": "default", "namespace": namespace},
            "spec": {"jetstreamExotic": {"url": f"nats://{node_ip()}:{self.port}", "streamConfig": stream}},
        }


BUS = Nats("nats", NATS, MONITOR)


def objects() -> list[render.Object]:
    """Return the CRDs, RBAC, configuration and controller of the Argo Events release, using the local image."""

    def make() -> list[render.Object]:
        folder = render.module_folder(MODULE, pins()["ARGO_EVENTS_VERSION"])
        return render.kustomize(f"{folder}/manifests/cluster-install")

    found = render.cached(f"events-{pins()['ARGO_EVENTS_VERSION']}", make)
    for deployment in (each for each in found if each["kind"] == "Deployment"):
        (container,) = deployment["spec"]["template"]["spec"]["containers"]
        container |= {"image": image(), "imagePullPolicy": "IfNotPresent"}
        others = [each for each in container["env"] if each["name"] != "ARGO_EVENTS_IMAGE"]
        own = {"ARGO_EVENTS_IMAGE": image(), "IMAGE_PULL_POLICY": "IfNotPresent"}
        container["env"] = others + [{"name": name, "value": value} for name, value in own.items()]
    return found


def import_image() -> None:
    archive = IMAGES / f"argo-events-{pins()['ARGO_EVENTS_VERSION']}.tar"
    if not archive.exists():
        single_program(archive, image(), "bin/argo-events", BIN / "argo-events", "argo-events")
    pods.import_images([archive])


def programs() -> tuple[Program, ...]:
    return (BUS.program(),)


def up() -> None:
    import_image()
    run(*programs())
    namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}}
    kube.apply(render.as_list([namespace, *objects()]))
    kube.kubectl("wait", "--for=condition=Established", "crd/eventbus.argoproj.io", "--timeout=300s")
    kube.apply(render.as_list([BUS.event_bus(ARGO_NAMESPACE)]))
    kube.kubectl("-n", NAMESPACE, "rollout", "status", "deployment/controller-manager", "--timeout=180s")
    kube.kubectl("-n", ARGO_NAMESPACE, "wait", "--for=condition=Deployed", "eventbus/default", "--timeout=300s")

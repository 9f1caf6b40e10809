"""A private management API server with any number of Talos clusters, and one workload API server that they share.

The Cluster API objects come from the simulator. No controller runs, so nothing changes unless a command changes it.
"""

import json
import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from threading import Event, Thread

from guards.drill.rows import DrillRow, encode_rows
from guards.kube.access import WORKFLOW, Kind, pluralize_kind
from guards.kube.api.client import Client
from guards.kube.api.connect import connect
from guards.kube.ports import Object
from guards.shared.argo.trials import ROWS_OUTPUT, VERDICT_TEMPLATE
from guards.simulator import Simulation
from guards.simulator.wire.render import render
from tests.support.connect.clusters import item, registered
from tests.support.status.ended import ended
from tests.support.status.world import RUN, node
from tests.system.cluster.support.private_api import issuing_tokens, private_api
from tests.system.cluster.test_connect import kubectl
from tests.system.cluster.test_install_steps import CORE, controller, crd, serve

CLUSTER = "homelab"
"""The cluster that the commands name. The others have six machines each."""
SIMULATED = ("Cluster", "MetalMachineTemplate", "TalosConfigTemplate", "TalosControlPlane", "MachineDeployment")
SIMULATED += ("MachineSet", "Machine", "MetalMachine", "TalosConfig")
"""Owners come first, because the API server assigns new UIDs."""
COMPLETED = {"workflows.argoproj.io/completed": "true"}
CONTROLLERS = {
    CORE: "v1.14.2",
    "cluster-api-control-plane-talos-controller": "v0.5.13",
    "workflow-controller": "v4.1.8",
}


@dataclass(frozen=True)
class Lab:
    kubeconfig: Path
    management: Client
    workload: Client

    def requests(self) -> int:
        """Return how many requests for objects the management API server has answered, a few of its own included."""
        metrics = self.management.get_raw("/metrics").decode()
        counters = re.findall(r'(?m)^apiserver_request_total\{.*resource="\w.*\} (\S+)$', metrics)
        return round(sum(map(float, counters)))


@contextmanager
def lab(folder: Path, clusters: int, machines: int) -> Iterator[Lab]:
    """Yield a site on which nothing is installed. `CLUSTER` has `machines`, and `clusters` finished runs."""
    with ExitStack() as stack:
        for name in ("management", "workload", "outputs"):
            (folder / name).mkdir()
        management, workload = (stack.enter_context(private_api(folder / name)) for name in ("management", "workload"))
        stack.enter_context(issuing_tokens(workload))
        site = Lab(management, *(stack.enter_context(closing(Client(connect(str(k))))) for k in (management, workload)))

        workers = {CLUSTER: machines - 3} | {f"site-{number}": 3 for number in range(1, clusters)}
        objects = [_cluster_objects(name, count) for name, count in workers.items()]
        _install_controllers(site, objects[0])
        with ThreadPoolExecutor(4) as threads:
            list(threads.map(lambda each: _store_cluster(site, each, workload.read_bytes()), objects))

        finished = ended("healthy", folder / "outputs").get(WORKFLOW, "argo", RUN)
        finished["metadata"]["labels"] |= COMPLETED
        for name in (RUN, *(f"{RUN}-{number}" for number in range(1, clusters))):
            _create(site.management, finished | {"metadata": finished["metadata"] | {"name": name}})
        yield site


@contextmanager
def passing_drills(site: Lab) -> Iterator[None]:
    """Stand in for Argo's controller: end each drill at once, with one good row."""
    rows = encode_rows([DrillRow("step pod", "good", "it started")])
    status = {"phase": "Succeeded", "nodes": {"0": node(VERDICT_TEMPLATE, "Succeeded", **{ROWS_OUTPUT: rows})}}
    done = Event()

    def finish_drills() -> None:
        while not done.wait(0.5):
            for workflow in site.management.list(WORKFLOW, "argo", "capi-rollout/drill", dict):
                if "status" not in workflow:
                    site.management.patch(WORKFLOW, "argo", workflow["metadata"]["name"], {"status": status})

    thread = Thread(target=finish_drills)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


def end_runs(site: Lab) -> None:
    """Stand in for Argo's controller: end the runs that were submitted."""
    for workflow in site.management.list(WORKFLOW, "argo", "", dict):
        if "status" not in workflow:
            change = {"metadata": {"labels": COMPLETED}, "status": {"phase": "Failed"}}
            site.management.patch(WORKFLOW, "argo", workflow["metadata"]["name"], change)


def _cluster_objects(name: str, workers: int) -> list[Object]:
    simulation = Simulation(cluster=name, workers={f"{name}-workers": workers})
    return [render(record, "v1beta2", "default") for kind in SIMULATED for record in simulation.records_of_kind(kind)]


def _install_controllers(site: Lab, cluster_objects: list[Object]) -> None:
    """Create the CRDs and the ready Deployments of Cluster API and Argo."""
    versions = {each["kind"]: each["apiVersion"] for each in cluster_objects}
    versions["MachineHealthCheck"] = versions["Machine"]
    versions |= dict.fromkeys(("Workflow", "WorkflowTemplate", "CronWorkflow"), "argoproj.io/v1alpha1")
    serve(site.kubeconfig, *(crd(version, kind) for kind, version in versions.items()))
    _create(site.management, item("v1", "Namespace", "argo"))
    ready = json.dumps({"status": {"replicas": 1, "readyReplicas": 1}})
    for name, version in CONTROLLERS.items():
        deployment = controller(name)
        container = {"image": f"registry.test/{name}:{version}", "args": ["--sync-period=1m"]}
        deployment["spec"]["template"]["spec"]["containers"][0] |= container
        _create(site.management, deployment)
        kubectl(site.kubeconfig, "patch", "deployment", name, "--subresource=status", "--type=merge", "-p", ready)


def _store_cluster(site: Lab, objects: list[Object], workload_kubeconfig: bytes) -> None:
    name = objects[0]["metadata"]["name"]
    cluster, secret, _ = registered(name, site.workload.connection.server_url, workload_kubeconfig)
    objects[0]["spec"] |= cluster["spec"]
    _create(site.management, secret)
    uids: dict[str, str] = {}
    for each in objects:
        if each["kind"].endswith("Template") and name != CLUSTER:
            continue  # the clusters share their templates
        head = each["metadata"]
        for owner in head.get("ownerReferences", []):
            owner["uid"] = uids.get(owner["uid"], owner["uid"])
        if each["kind"] == "Machine":
            each["spec"]["providerID"] = f"metal://{head['name']}"
            _create(site.workload, _node(each))
        uids[head["uid"]] = _create(site.management, each)["metadata"]["uid"]


def _node(machine: Object) -> Object:
    head = {"annotations": {"cluster.x-k8s.io/machine": machine["metadata"]["name"]}}
    spec = {"providerID": machine["spec"]["providerID"]}
    return item("v1", "Node", machine["status"]["nodeRef"]["name"], metadata=head, spec=spec)


def _create(client: Client, body: Object) -> Object:
    group, _, version = body["apiVersion"].rpartition("/")
    kind = Kind(body["kind"], group, pluralize_kind(body["kind"]), (version,))
    head = {key: value for key, value in body["metadata"].items() if key not in ("uid", "resourceVersion")}
    return client.create(kind, head.get("namespace", ""), body | {"metadata": head})

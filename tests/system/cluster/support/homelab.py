"""A test cluster on Sidero Metal hosts without a BMC and without a spare. talos-lab plays Sidero and the hosts.

Its workload API server is a real one, in which talos-lab registers the Nodes.
"""

import json
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

import yaml

from ci.cluster.settings import NODE_IP
from tests.system.cluster.gate.support.lab import CLUSTER, CP, Lab
from tests.system.cluster.gate.support.layout import Layout
from tests.system.cluster.gate.support.provision import without_installation
from tests.system.cluster.support.crds import schemaless
from tests.system.cluster.support.management import Management, Object, wait_for
from tests.system.cluster.support.private_api import issuing_tokens, private_api

METAL, INFRASTRUCTURE = "metal.sidero.dev/v1alpha2", "infrastructure.cluster.x-k8s.io/v1alpha3"
SIDERO_KINDS = (
    (METAL, "Cluster", ("Server", "ServerClass", "Environment")),
    (INFRASTRUCTURE, "Cluster", ("ServerBinding",)),
    (INFRASTRUCTURE, "Namespaced", ("MetalCluster", "MetalMachine", "MetalMachineTemplate")),
)
RACK = "lab.talos/rack"
"""The label that ties a cluster-scoped object to the namespace of its test."""
QUICK_REBOOT = {"reboot-seconds": "2"}
QUICK_BIRTHS = json.dumps({"control-plane": QUICK_REBOOT, "workers": QUICK_REBOOT})
BOOT_FILES = {"kernel": "http://boot.invalid/vmlinuz", "initrd": "http://boot.invalid/initramfs.xz"}


@contextmanager
def homelab(management: Management, pools: dict[str, int], folder: Path) -> Iterator[tuple[str, Path]]:
    """Yield the cluster's namespace and its admin kubeconfig, once its machines are Ready. Nothing is installed."""
    _install_crds(management)
    folder.mkdir()
    with private_api(folder, NODE_IP) as kubeconfig, issuing_tokens(kubeconfig):
        layout, namespace = _OnHosts(kubeconfig=kubeconfig.read_text()), ""
        try:
            with without_installation(management, pools, layout) as namespace:
                _report_downloads(management, namespace)
                yield namespace, kubeconfig
        finally:
            if namespace:
                kinds = "servers.metal.sidero.dev,serverclasses,environments"
                management.kubectl("delete", kinds, "-l", f"{RACK}={namespace}")


def servers(management: Management, namespace: str) -> list[Object]:
    return management.list("servers", "", f"{RACK}={namespace}")


@dataclass(frozen=True)
class Host:
    """What Cluster API knows of the host of a Machine."""

    provider_id: str
    node: str
    address: str


def hosts_of_machines(lab: Lab) -> dict[str, Host]:
    def have_addresses() -> bool:  # a Machine can be available before Cluster API has copied them
        return all(machine["status"].get("addresses") for machine in lab.seen.machines)

    wait_for("the addresses of the Machines", have_addresses)
    hosts = {}
    for machine in lab.seen.machines:
        status = machine["status"]
        (address,) = (row["address"] for row in status["addresses"] if row["type"] == "InternalIP")
        hosts[machine["metadata"]["name"]] = Host(machine["spec"]["providerID"], status["nodeRef"]["name"], address)
    return hosts


def reboot_log(server: Object) -> list[Object]:
    """Return each Reboot call that the host has received: its `mode`, its `machine`, and whether it was `bound`."""
    calls: list[Object] = json.loads(server["metadata"]["annotations"]["lab.talos/reboot-log"])
    return calls


def _install_crds(management: Management) -> None:
    """They are never removed, because talos-lab and Cluster API's controllers keep watching them."""
    names = []
    for api_version, scope, kinds in SIDERO_KINDS:
        group, version = api_version.split("/")
        for kind in kinds:
            crd = schemaless(group, scope, (version,), kind)
            crd["metadata"]["labels"] = {"cluster.x-k8s.io/v1beta1": version}  # the contract that Sidero implements
            management.apply(json.dumps(crd))
            names.append(f"crd/{crd['metadata']['name']}")
    management.kubectl("wait", "--for=condition=Established", *names)


def _report_downloads(management: Management, environment: str) -> None:
    conditions = [{"type": "Ready", "status": "True", "url": url} for url in BOOT_FILES.values()]
    change = json.dumps({"status": {"conditions": conditions}})
    management.kubectl("patch", "environment", environment, "--subresource=status", "--type=merge", "-p", change)


@dataclass(frozen=True)
class _OnHosts(Layout):
    kubeconfig: str = ""

    def objects(self, namespace: str, pools: dict[str, int]) -> list[Object]:
        sizes = {"control-plane": pools[CP], "workers": sum(pools.values()) - pools[CP]}
        objects = [_environment(namespace), *self._endpoint(namespace)]
        for role, size in sizes.items():
            objects += _hosts(namespace, role, size)
        for body in super().objects(namespace, pools):
            if not body["kind"].startswith("Dev"):
                _refer_to_sidero(body)
                objects.append(body)
        return objects

    def _endpoint(self, namespace: str) -> list[Object]:
        """Return the MetalCluster and the kubeconfig. The control-plane provider keeps a Secret that exists."""
        url = urlsplit(yaml.safe_load(self.kubeconfig)["clusters"][0]["cluster"]["server"])
        endpoint = {"controlPlaneEndpoint": {"host": url.hostname, "port": url.port}}
        head = {"name": CLUSTER, "namespace": namespace}
        secret_head = head | {"name": f"{CLUSTER}-kubeconfig", "labels": {"cluster.x-k8s.io/cluster-name": CLUSTER}}
        return [
            {"apiVersion": INFRASTRUCTURE, "kind": "MetalCluster", "metadata": head, "spec": endpoint},
            {"apiVersion": "v1", "kind": "Secret", "metadata": secret_head, "stringData": {"value": self.kubeconfig}},
        ]


def _environment(namespace: str) -> Object:
    head = {"name": namespace, "labels": {RACK: namespace}}
    spec = {name: {"url": url} for name, url in BOOT_FILES.items()}
    return {"apiVersion": METAL, "kind": "Environment", "metadata": head, "spec": spec}


def _hosts(namespace: str, role: str, count: int) -> Iterator[Object]:
    """Yield the Servers of a role, their ServerClass, and the MetalMachineTemplate that selects it."""
    labels = {RACK: namespace, "lab.talos/role": role}
    for number in range(1, count + 1):
        head = {"name": str(uuid.uuid4()), "labels": labels}
        spec = {"accepted": True, "hostname": f"{role}-{number}"}
        yield {"apiVersion": METAL, "kind": "Server", "metadata": head, "spec": spec}

    name = f"{namespace}-{role}"
    selection = {
        "selector": {"matchLabels": labels},
        "environmentRef": {"name": namespace},
        "strategicPatches": ["machine:\n  install:\n    disk: /dev/sda\n"],
    }
    yield {"apiVersion": METAL, "kind": "ServerClass", "metadata": {"name": name, "labels": labels}, "spec": selection}

    head = {"name": role, "namespace": namespace}
    template = {"spec": {"serverClassRef": {"apiVersion": METAL, "kind": "ServerClass", "name": name}}}
    yield {
        "apiVersion": INFRASTRUCTURE,
        "kind": "MetalMachineTemplate",
        "metadata": head,
        "spec": {"template": template},
    }


def _refer_to_sidero(body: Object) -> None:
    spec = body["spec"]
    if body["kind"] == "Cluster":
        spec["infrastructureRef"]["kind"] = "MetalCluster"
        body["metadata"]["annotations"] = {"lab.talos/births": QUICK_BIRTHS}
    elif body["kind"] == "TalosControlPlane":
        template = {"apiVersion": INFRASTRUCTURE, "kind": "MetalMachineTemplate", "name": "control-plane"}
        spec["infrastructureTemplate"] |= template
    elif body["kind"] == "MachineDeployment":
        spec["template"]["spec"]["infrastructureRef"] |= {"kind": "MetalMachineTemplate", "name": "workers"}

"""The Cluster API objects of a test cluster, derived from the manifests in ci/cluster/labs."""

from collections.abc import Iterator
from copy import deepcopy
from dataclasses import dataclass

import yaml

from ci.cluster.lab import manifest
from tests.system.cluster.gate.support.lab import CLUSTER, CP, version
from tests.system.cluster.support.management import Object

CREATION_ORDER = {"ClusterClass": 1, "Cluster": 2, "MachineDeployment": 3}
"""Creation rank by kind. Unlisted kinds come first: a Cluster without its control plane is retried only after 30 s."""


@dataclass(frozen=True)
class Layout:
    provider: str = "talos"
    failure_domains: tuple[str, ...] = ()
    """The failure domains of the test cluster's control plane.

    They are unsupported with a ClusterClass, whose DevCluster is created too late to be patched.
    """
    cluster_class: bool = False
    """Whether to use a ClusterClass. MachineDeployments then get generated names and the control plane's version."""

    def objects(self, namespace: str, pools: dict[str, int]) -> list[Object]:
        """Return the objects in the order of their creation."""
        lab = {each["kind"]: each for each in yaml.safe_load_all(manifest(self.provider, CLUSTER, namespace))}
        found = (_with_cluster_class if self.cluster_class else _with_pools)(lab, pools)
        return sorted(found, key=lambda each: CREATION_ORDER.get(each["kind"], 0))


TALOS, KUBEADM = Layout(), Layout("kubeadm")


def _with_pools(lab: dict[str, Object], pools: dict[str, int]) -> Iterator[Object]:
    lab[lab["Cluster"]["spec"]["controlPlaneRef"]["kind"]]["spec"] |= {"replicas": pools[CP], "version": version(CP, 0)}
    deployment = lab.pop("MachineDeployment")
    yield from lab.values()
    for name in pools.keys() - {CP}:
        deployment["metadata"]["name"], deployment["spec"]["replicas"] = name, pools[name]
        deployment["spec"]["template"]["spec"]["version"] = version(name, 0)
        yield deepcopy(deployment)


def _with_cluster_class(lab: dict[str, Object], pools: dict[str, int]) -> Iterator[Object]:
    cluster, control_plane = lab["Cluster"], lab["KubeadmControlPlane"]
    machine, bootstrap = lab["DevMachineTemplate"], lab["KubeadmConfigTemplate"]
    infrastructure_template = _template(lab["DevCluster"], "backend")
    control_plane_template = _template(control_plane, "kubeadmConfigSpec", "rollout")
    yield from (machine, bootstrap, infrastructure_template, control_plane_template)

    worker = {"class": "worker", "bootstrap": _reference(bootstrap), "infrastructure": _reference(machine)}
    cluster_class = {
        "infrastructure": _reference(infrastructure_template),
        "controlPlane": _reference(control_plane_template)
        | {"machineInfrastructure": _reference(machine), "naming": {"template": CP}},
        "workers": {"machineDeployments": [worker | {"rollout": lab["MachineDeployment"]["spec"]["rollout"]}]},
    }
    yield cluster | {"kind": "ClusterClass", "spec": cluster_class}

    deployments = [{"class": "worker", "name": name, "replicas": pools[name]} for name in pools if name != CP]
    topology = {
        "classRef": {"name": CLUSTER},
        "version": version(CP, 0),
        "controlPlane": {"replicas": pools[CP]},
        "workers": {"machineDeployments": deployments},
    }
    yield cluster | {"spec": {"clusterNetwork": cluster["spec"]["clusterNetwork"], "topology": topology}}


def _template(body: Object, *fields: str) -> Object:
    template = {"spec": {field: body["spec"][field] for field in fields}}
    return body | {"kind": f"{body['kind']}Template", "spec": {"template": template}}


def _reference(body: Object) -> Object:
    return {"templateRef": {"apiVersion": body["apiVersion"], "kind": body["kind"], "name": body["metadata"]["name"]}}

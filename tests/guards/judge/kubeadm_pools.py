"""Kubeadm pools from plain values: as a next machine, and as the objects of a repository."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import yaml

from guards.judge.successor import Successor
from guards.kube.access import BOOTSTRAP_GROUP, CAPI_GROUP, CONTROL_PLANE_GROUP, INFRA_GROUP
from guards.kube.ports import Object
from tests.guards.judge.pools import part, successor
from tests.support.verify.trees import committed, written
from workflows.gitops.range_analysis import analyze_git_range


def arguments(flags: Mapping[str, str]) -> list[dict[str, str]]:
    """Return the flags in the form of v1beta2."""
    return [{"name": name, "value": value} for name, value in flags.items()]


def joining(flags: Any) -> Object:
    return {"joinConfiguration": {"nodeRegistration": {"kubeletExtraArgs": flags}}}


def kubeadm(version: str, config: Object, **more: Any) -> Successor:
    return successor(version, bootstrap=part("KubeadmConfig", config), **more)


def manifest(group: str, kind: str, spec: Object, name: str = "lab") -> Object:
    metadata = {"name": name, "namespace": "default"}
    return {"apiVersion": f"{group}/v1beta2", "kind": kind, "metadata": metadata, "spec": spec}


def repository(version: str, config: Object, *, from_class: bool = False) -> list[Object]:
    """Return a cluster with a control plane. With a ClusterClass it also has workers of the same configuration."""

    def template(item: Object) -> Object:
        return {"templateRef": {"apiVersion": item["apiVersion"], "kind": item["kind"], "name": "lab"}}

    machine = manifest(INFRA_GROUP, "DevMachineTemplate", {"template": {"spec": {}}})
    own = {"kubeadmConfigSpec": config, "rollout": {"strategy": {"rollingUpdate": {"maxSurge": 0}}}}
    if not from_class:
        named = {"infrastructureRef": {"apiGroup": INFRA_GROUP, "kind": "DevMachineTemplate", "name": "lab"}}
        own |= {"version": version, "replicas": 3, "machineTemplate": {"spec": named}}
        cluster = {"controlPlaneRef": {"apiGroup": CONTROL_PLANE_GROUP, "kind": "KubeadmControlPlane", "name": "lab"}}
        return [
            manifest(CAPI_GROUP, "Cluster", cluster),
            manifest(CONTROL_PLANE_GROUP, "KubeadmControlPlane", own),
            machine,
        ]
    above = manifest(CONTROL_PLANE_GROUP, "KubeadmControlPlaneTemplate", {"template": {"spec": own}})
    below = manifest(BOOTSTRAP_GROUP, "KubeadmConfigTemplate", {"template": {"spec": config}})
    pools = [{"class": "small", "bootstrap": template(below), "infrastructure": template(machine)}]
    of_class = {
        "controlPlane": template(above) | {"machineInfrastructure": template(machine)},
        "workers": {"machineDeployments": pools},
    }
    topology = {
        "classRef": {"name": "lab"},
        "version": version,
        "controlPlane": {"replicas": 3},
        "workers": {"machineDeployments": [{"class": "small", "name": "web", "replicas": 3}]},
    }
    cluster = {"topology": topology}
    return [
        manifest(CAPI_GROUP, "Cluster", cluster),
        manifest(CAPI_GROUP, "ClusterClass", of_class),
        above,
        below,
        machine,
    ]


def planned(folder: Path, before: list[Object], after: list[Object], rule: str) -> list[str]:
    """Return the level of each finding of one rule in `plan --git`."""
    committed(written(folder, {"all.yaml": yaml.safe_dump_all(before)}))
    written(folder, {"all.yaml": yaml.safe_dump_all(after)})
    return [str(each.level) for each in analyze_git_range(str(folder), "HEAD").notices if each.rule == rule]

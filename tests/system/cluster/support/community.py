"""A namespace on a private API server with the Talos providers' CRDs. No controller runs: tests write every object."""

import os
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, closing, contextmanager
from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml

from ci.cluster.capi import CAPI
from ci.cluster.settings import pins
from guards.kube.access import CLUSTER, MACHINE, pluralize_kind
from guards.kube.api.client import Client
from guards.kube.api.connect import connect
from guards.kube.capi.control_planes.registry import adapters_for_version
from guards.simulator import LAB, Simulation
from tests.support.site import without_safeguards
from tests.system.cluster.support.admission import GROUP, Gate, path_of
from tests.system.cluster.support.api import Object
from tests.system.cluster.support.management import wait_for
from tests.system.cluster.support.private_api import private_api
from workflows.exporter.overlay import render_overlay
from workflows.manifests.admission import objects
from workflows.manifests.metadata import RUNNER_ACCOUNT
from workflows.site import Site

CRDS = "CAPI_ROLLOUT_COMMUNITY_CRDS"
CAPI_SOURCE = "CAPI_ROLLOUT_CAPI_SOURCE"
TALOS_KINDS = ("TalosControlPlane", "TalosConfig", "TalosConfigTemplate")
STRICT = [("fieldValidation", "Strict")]
INFRASTRUCTURE = {"version": "v1alpha3", "machines": "MetalMachine", "templates": "MetalMachineTemplate"}


def crds_in(folder: Path, kinds: Iterable[str], *stored_at: str) -> dict[str, Object]:
    """Return the CRDs of these kinds whose storage version is in `stored_at`, whatever their files are called."""
    found, kinds = {}, tuple(kinds)
    for text in (path.read_text() for path in sorted(folder.glob("*.y*ml"))):
        if any(f"kind: {kind}\n" in text for kind in kinds):
            for each in yaml.load_all(text, yaml.CSafeLoader):
                if each and each["kind"] == "CustomResourceDefinition" and stored_version(each)["name"] in stored_at:
                    each["spec"].pop("conversion", None)  # its webhook is part of the controller
                    found[each["spec"]["names"]["kind"]] = each
    assert found.keys() >= set(kinds), f"{folder} lacks a CRD of {set(kinds) - found.keys()} at {stored_at}"
    return {kind: found[kind] for kind in kinds}


def stored_version(crd: Object) -> Object:
    return next(each for each in crd["spec"]["versions"] if each["storage"])


def community_crds() -> dict[str, Object]:
    if not os.environ.get(CRDS):
        pytest.skip(f"{CRDS} does not name a folder with the community Talos providers' CRDs (ci/cluster/README.md)")
    return crds_in(Path(os.environ[CRDS]), TALOS_KINDS, "v1beta1", "v1beta2")


def schemaless_crd(kind: str, group: str, *versions: str) -> Object:
    """Return a CRD that accepts every field, and is stored at the last version."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    common = {"served": True, "subresources": {"status": {}}, "schema": schema}
    plural = pluralize_kind(kind)
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.{group}"},
        "spec": {
            "group": group,
            "names": {"kind": kind, "plural": plural},
            "scope": "Namespaced",
            "versions": [common | {"name": name, "storage": name == versions[-1]} for name in versions],
        },
    }


METAL_MACHINES = schemaless_crd("MetalMachine", "infrastructure.cluster.x-k8s.io", "v1alpha3")
"""It suffices, because only the annotations of infrastructure machines are read."""


class Lab(Gate):
    """A test namespace with cluster `homelab` in enforce mode, configured for one of the Talos providers."""

    def __init__(self, kubeconfig: Path, provider: str = "talos-community", **defaults: object) -> None:
        super().__init__(SimpleNamespace(kubeconfig=kubeconfig), GROUP)
        self._kubeconfig, self._uids = kubeconfig, dict[str, str]()
        cluster = {"name": "homelab", "namespace": self.namespace, "overlay": "homelab"}
        pool = {"version": "v1.35.0", "talosVersion": "v1.12", "machineTemplate": "metal-1", "replicas": 3, **defaults}
        pools = {"controlPlane": pool | {"name": "homelab-cp"}, "workers": [pool | {"name": "homelab-workers"}]}
        config = {
            "argo": {"namespace": self.namespace},
            "image": {"tag": "test"},
            "enforce": True,
            "controlPlaneProvider": provider,
            "clusters": [cluster | pools | {"infrastructure": INFRASTRUCTURE}],
        }
        self.site = Site.model_validate(without_safeguards(config))
        (self.crd,), self.permits, (self.policy, *self.bindings) = objects.build_gate_files(self.site).values()
        self.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self.namespace}})

    def exported(self, file: str) -> Object:
        (text,) = (text for path, text in render_overlay(self.site).items() if path.name == file)
        return yaml.safe_load(text)

    def serve(self, *crds: Object) -> None:
        """Install CRDs, and wait until discovery lists their storage versions."""
        self.apply(*crds)
        for spec, version in ((each["spec"], stored_version(each)["name"]) for each in crds):

            def listed(spec: Object = spec, version: str = version) -> bool:
                resources = self.send("GET", f"/apis/{spec['group']}/{version}").body.get("resources", ())
                return any(each["name"] == spec["names"]["plural"] for each in resources)

            wait_for(spec["names"]["kind"], listed, 60, 0.2)

    def simulated(self, provider: str = "talos-community", line: str = "") -> Simulation:
        return Simulation(timings=LAB, provider=provider, provider_line=line, namespace=self.namespace, workers={})

    def store(self, world: Simulation) -> None:
        """Write the simulator's objects with strict field validation, so that its field paths are checked too."""
        stored_at = world.talos_versions["TalosControlPlane"][-1]
        adapter = adapters_for_version("TalosControlPlane", stored_at)[0]
        metal = world.discovered("infrastructure.cluster.x-k8s.io", "MetalMachine")
        for kind in (CLUSTER, adapter.kind, MACHINE, adapter.bootstrap, metal):
            for item in world.list(kind, self.namespace, "", lambda item: item):
                self._store(item)

    def _store(self, item: Object) -> None:
        was = item["metadata"]
        head = {key: was[key] for key in ("name", "namespace", "labels", "annotations", "finalizers") if key in was}
        head["ownerReferences"] = [each | {"uid": self._uids[each["uid"]]} for each in was.get("ownerReferences", ())]
        self.apply({key: item[key] for key in ("apiVersion", "kind", "spec")} | {"metadata": head})
        status = {key: value for key, value in item.get("status", {}).items() if key != "talosConfig"}
        stored = self.must("PATCH", f"{path_of(item)}/status", {"status": status}, query_params=list(STRICT))
        self._uids[was["uid"]] = stored["metadata"]["uid"]

    def as_runner(self) -> AbstractContextManager[Client]:
        """Return a Kubernetes client that impersonates the ServiceAccount of the workflow's steps."""
        config = yaml.safe_load(self._kubeconfig.read_text())
        config["users"][0]["user"]["as"] = f"system:serviceaccount:{self.namespace}:{RUNNER_ACCOUNT}"
        path = self._kubeconfig.with_name(self.namespace)
        path.write_text(yaml.safe_dump(config))
        return closing(Client(connect(str(path))))


@contextmanager
def management(folder: Path, go_module: Callable[[str], Path], talos: dict[str, Object]) -> Iterator[Path]:
    """Start a private API server with the Cluster API and Talos CRDs, and yield its kubeconfig.

    KubeadmControlPlane is installed too: it makes the shared API group serve v1beta1 with any Talos provider.
    """
    capi = Path(os.environ.get(CAPI_SOURCE) or go_module(f"{CAPI}@{pins()['CAPI_VERSION']}"))
    kinds = ("Cluster", "Machine", "MachineSet", "MachineDeployment", "MachineHealthCheck")
    core = crds_in(capi / "core/config/crd/bases", kinds, "v1beta2").values()
    kubeadm = crds_in(capi / "controlplane/kubeadm/config/crd/bases", ["KubeadmControlPlane"], "v1beta2").values()
    for each in core:
        each["spec"]["versions"] = [stored_version(each)]
    with private_api(folder) as kubeconfig:
        Lab(kubeconfig).serve(*core, *kubeadm, METAL_MACHINES, *talos.values())
        yield kubeconfig

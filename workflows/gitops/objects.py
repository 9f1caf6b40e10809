"""A Kubernetes object from the repository being verified, with the file and line of each value."""

from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any

from guards.kube.access import (
    ARGO_GROUP,
    CLUSTER,
    CONTROL_PLANE_GROUP,
    INFRA_GROUP,
    MACHINE_DEPLOYMENT,
    MACHINE_HEALTH_CHECK,
    SIDERO_GROUP,
    WORKFLOW_TEMPLATE_KIND,
    Kind,
)
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.adapter import Adapter
from guards.shared.groups import group_pairs
from guards.shared.located import SourceLocation, YamlNode
from guards.shared.naming import AUTOSCALER_PREFIX
from guards.shared.releases import find_api
from workflows.manifests.kinds import EVENT_SOURCE, SENSOR

FLUX_KUSTOMIZE_GROUP = "kustomize.toolkit.fluxcd.io"
_FLUX_HELM_GROUP = "helm.toolkit.fluxcd.io"
FLUX_SOURCE_GROUP = "source.toolkit.fluxcd.io"
_MACHINE_KINDS = ("MachineDeployment", "MachinePool", "MachineSet", "Machine")

APPLIER_KINDS = {
    (ARGO_GROUP, "Application"),
    (ARGO_GROUP, "ApplicationSet"),
    (FLUX_KUSTOMIZE_GROUP, "Kustomization"),
    (_FLUX_HELM_GROUP, "HelmRelease"),
}
"""The (group, kind) pairs of the Argo CD and Flux objects that apply other objects."""

CLUSTER_CLASS = Kind("ClusterClass", CLUSTER.group, "clusterclasses", CLUSTER.versions)
BOOTSTRAP_TEMPLATES = tuple(dict.fromkeys(adapter.bootstrap_template for adapter in registry.ADAPTERS))
CONTROL_PLANE_TEMPLATES = {adapter.template.name: adapter.kind.name for adapter in registry.ADAPTERS}
"""Maps the kind of a ClusterClass's control-plane template to the kind of the control plane created from it."""

MACHINE_KIND_BY_HOST = {
    ("metal3.io", "BareMetalHost"): "Metal3Machine",
    (SIDERO_GROUP, "Server"): "MetalMachine",
    ("tinkerbell.org", "Hardware"): "TinkerbellMachine",
    (INFRA_GROUP, "HetznerBareMetalHost"): "HetznerBareMetalMachine",
}
"""Maps the (group, kind) of a physical host to the kind of the machines that run on it."""

CHECKED_KINDS = (
    CLUSTER,
    CLUSTER_CLASS,
    MACHINE_DEPLOYMENT,
    MACHINE_HEALTH_CHECK,
    *BOOTSTRAP_TEMPLATES,
    *registry.KINDS.values(),
    *(adapter.template for adapter in registry.ADAPTERS),
    WORKFLOW_TEMPLATE_KIND,
    EVENT_SOURCE,
    SENSOR,
)
"""The Kubernetes kinds that `verify` checks. If a repository has none of them, there is nothing to verify."""
_CHECKED_GROUP_KINDS = {(kind.group, kind.name) for kind in CHECKED_KINDS}

ANY_NAMESPACE = ""
"""The placeholder namespace of an object that specifies none. Its Application or Kustomization sets the real one."""


def may_be_same_namespace(namespace: str, other_namespace: str) -> bool:
    return namespace == other_namespace or ANY_NAMESPACE in (namespace, other_namespace)


ObjectKey = tuple[str, str, str, str]  # an object's identity in the API server: (group, kind, namespace, name)


@dataclass(frozen=True)
class Object:
    """A Kubernetes object as it would be applied: read from a file and patched by its kustomizations."""

    root: YamlNode
    former_names: tuple[tuple[str, str], ...] = ()
    """The object's earlier (namespace, name) pairs, before kustomizations changed them. The first is the original."""

    @cached_property
    def kind(self) -> str:
        return self.root.text("kind")

    @cached_property
    def group(self) -> str:
        return self.root.text("apiVersion").rpartition("/")[0]

    @cached_property
    def version(self) -> str:
        return self.root.text("apiVersion").rpartition("/")[2]

    @cached_property
    def name(self) -> str:
        return self.root.text("metadata", "name") or self.root.text("metadata", "generateName")

    @cached_property
    def namespace(self) -> str:
        return self.root.text("metadata", "namespace")

    @cached_property
    def key(self) -> ObjectKey:
        return self.group, self.kind, self.namespace, self.name

    @property
    def file_path(self) -> str:
        return self.root.place.path

    @cached_property
    def plain_data(self) -> Any:
        """Return the object as ordinary dicts and lists, without source locations."""
        return self.root.to_python()

    def __str__(self) -> str:
        return f"{self.kind} {self.namespace}/{self.name}" if self.namespace else f"{self.kind} {self.name}"

    def is_kind(self, kind: Kind) -> bool:
        return self.kind == kind.name and self.group == kind.group

    @cached_property
    def control_plane_adapter(self) -> Adapter | None:
        """Return the adapter that has the field paths of a supported control plane, and None for any other object.

        Providers that share an API version share its paths. `clusters.providers` tells which one runs the object.
        """
        adapters = registry.adapters_for_kind(self.kind)
        return find_layout(self.kind, self.version) if adapters and self.is_kind(adapters[0].kind) else None

    @cached_property
    def unknown_version_reason(self) -> str:
        """Say that this is an object of Cluster API at an API version newer than the known ones. Otherwise empty.

        The fields of such an object may have moved or changed their meaning, so no rule reads its spec.
        """
        api = find_api(self.group, self.kind)
        return api.explain_newer(self.version) if api else ""

    @property
    def is_pool(self) -> bool:
        """Return whether this is a MachineDeployment or a supported control plane."""
        return self.control_plane_adapter is not None or self.is_kind(MACHINE_DEPLOYMENT)

    @property
    def is_machine_kind(self) -> bool:
        """Return whether this is a Cluster API Machine, or a set of them such as a MachineSet."""
        return self.group == CLUSTER.group and self.kind in _MACHINE_KINDS

    @property
    def is_host(self) -> bool:
        """Return whether this represents a physical host, such as a BareMetalHost."""
        return (self.group, self.kind) in MACHINE_KIND_BY_HOST

    @property
    def is_scaled_to_zero(self) -> bool:
        """Return whether this is a MachineDeployment with 0 replicas that the cluster autoscaler does not manage."""
        autoscaler_max = self.annotation_node(f"{AUTOSCALER_PREFIX}-max-size")
        has_no_replicas = self.root.text("spec", "replicas") == "0"
        return self.is_kind(MACHINE_DEPLOYMENT) and has_no_replicas and not autoscaler_max

    @property
    def is_control_plane(self) -> bool:
        """Return whether this is a control plane of any provider."""
        return self.group == CONTROL_PLANE_GROUP and self.kind.endswith("ControlPlane")

    @cached_property
    def is_checked_kind(self) -> bool:
        return (self.group, self.kind) in _CHECKED_GROUP_KINDS or self.is_machine_template

    @property
    def is_machine_template(self) -> bool:
        """Return whether this is an infrastructure machine template, such as MetalMachineTemplate."""
        return self.kind.endswith("MachineTemplate") and self.group.startswith("infrastructure.")

    def annotation_node(self, key: str) -> YamlNode | None:
        return self.root.at("metadata", "annotations", key)

    def label(self, key: str) -> str:
        return self.root.text("metadata", "labels", key)

    def place(self, *path: str | int) -> SourceLocation:
        """Return the source location of the value at the path, or of its nearest parent if it is absent."""
        nearest_node, *_ = self.root.find_nearest(*path)
        return nearest_node.place

    def with_root(self, root: YamlNode) -> Object:
        """Return a copy of the object with `root` as its content.

        The copy remembers the current name, because a later kustomize patch may still select the object by it.
        """
        current_name = (self.namespace, self.name)
        return replace(self, root=root, former_names=(*self.former_names, current_name))


def adapters_of(kind: str) -> tuple[Adapter, ...]:
    """Return the adapters that have a control plane or a template of this kind, newest API version first."""
    return tuple(adapter for adapter, _ in _PROVIDER_KINDS.get(kind, ()))


def find_layout(kind: str, version: str) -> Adapter:
    """Return an adapter with the field paths of a supported control plane. Any other version gets the newest."""
    return (registry.adapters_for_version(kind, version) or registry.adapters_for_kind(kind))[0]


_PROVIDER_KINDS = group_pairs(
    (kind.name, (adapter, kind))
    for adapter in registry.ADAPTERS
    for kind in (adapter.kind, adapter.template, adapter.bootstrap_template)
)
"""By name, the kinds of the supported providers, once for each adapter that has them."""


def objects_in(document: YamlNode) -> list[Object]:
    """Return the document's object, or the items of a List. Empty if it lacks kind or apiVersion."""
    if not document.text("kind") or not document.text("apiVersion"):
        return []
    if document.text("kind").endswith("List") and document.at("items"):
        objects = []
        for item in document.items("items"):
            objects += objects_in(item)
        return objects
    return [Object(document)]

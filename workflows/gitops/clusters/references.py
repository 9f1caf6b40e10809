"""Find the references between Cluster API objects.

A MachineDeployment, for example, refers to a bootstrap template, an infrastructure template and its Cluster.
`list_references` reads such references from a manifest, and `resolve_references` looks up their targets.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from guards.kube.access import CLUSTER
from guards.shared.located import SourceLocation
from guards.shared.naming import CLUSTER_LABEL
from workflows.gitops.appliers.model import Applier
from workflows.gitops.objects import CLUSTER_CLASS, Object, may_be_same_namespace
from workflows.gitops.tree import AppliedObject, Tree

TEMPLATE_SPEC_PATH = ("spec", "template", "spec")
BOOTSTRAP_REF_PATH = (*TEMPLATE_SPEC_PATH, "bootstrap", "configRef")
INFRASTRUCTURE_REF_PATH = (*TEMPLATE_SPEC_PATH, "infrastructureRef")
_WORKER_CLASSES_PATH = ("spec", "workers", "machineDeployments")
NO_WORKER_CLASS = ""
"""The worker class under which `class_template_refs` lists the templates of the control plane and the cluster."""

_ClassAndRole = tuple[str, str]  # identifies a template in a ClusterClass, such as ("gpu", "bootstrap")


@dataclass(frozen=True, slots=True)
class TemplateReference:
    """A reference to a template or another object that must exist, such as a Cluster. It is written at `place`."""

    referrer: Object
    place: SourceLocation
    group: str
    kind: str
    namespace: str
    name: str

    def points_to(self, item: Object) -> bool:
        return (
            self.matches_kind(item) and item.name == self.name and may_be_same_namespace(self.namespace, item.namespace)
        )

    def matches_kind(self, item: Object) -> bool:
        return item.kind == self.kind and item.group == self.group

    def __str__(self) -> str:
        return f"{self.kind} {self.namespace}/{self.name}" if self.namespace else f"{self.kind} {self.name}"


def list_references(referrer: Object) -> Iterator[TemplateReference]:
    """Yield the references of a pool, a Machine, a Cluster or a ClusterClass. Other kinds have none."""
    if referrer.is_machine_kind:
        spec_path = ("spec",) if referrer.kind == "Machine" else TEMPLATE_SPEC_PATH
        yield from _read_reference(referrer, *spec_path, "bootstrap", "configRef")
        yield from _read_reference(referrer, *spec_path, "infrastructureRef")
        yield from _cluster_references(referrer)
    elif referrer.control_plane_adapter:  # only a supported control plane has one
        yield from _read_reference(referrer, *referrer.control_plane_adapter.infrastructure_path)
        yield from _cluster_references(referrer)
    elif referrer.is_kind(CLUSTER):
        yield from _read_reference(referrer, "spec", "controlPlaneRef")
        yield from _read_reference(referrer, "spec", "infrastructureRef")
    elif referrer.is_kind(CLUSTER_CLASS):
        yield from class_template_refs(referrer).values()


def resolve_references(tree: Tree, applier: Applier, item: Object) -> list[AppliedObject]:
    targets = []
    for reference in list_references(item):
        if candidates := tree.resolve_reference(applier, reference.name, reference.points_to):
            targets.append(candidates[0])
    return targets


def class_template_refs(cluster_class: Object) -> dict[_ClassAndRole, TemplateReference]:
    """Return a ClusterClass's template references, keyed by worker class and role.

    For example, ("gpu", "bootstrap") is the bootstrap template of the worker class `gpu`. Templates that belong to no
    worker class have an empty one, as in ("", "controlPlane"). v1beta1 uses `ref` instead of `templateRef`.
    """
    templates = {}
    for key, path in _template_paths(cluster_class).items():
        for field in ("ref", "templateRef"):
            for reference in _read_reference(cluster_class, *path, field):
                templates[key] = reference
    return templates


def class_inline_templates(cluster_class: Object) -> dict[_ClassAndRole, object]:
    """Return the machines' templates that a ClusterClass contains itself, as Cluster API 1.15 allows."""
    templates = {}
    for key, path in _template_paths(cluster_class).items():
        template = cluster_class.root.at(*path, "template")
        is_cluster_infrastructure = key == (NO_WORKER_CLASS, "infrastructure")  # no machine is made from it
        if template and not is_cluster_infrastructure:
            templates[key] = template.to_python()
    return templates


def _template_paths(cluster_class: Object) -> dict[_ClassAndRole, tuple[str | int, ...]]:
    """Return where a ClusterClass has each template. v1beta1 nests a pool's templates one level deeper."""
    paths: dict[_ClassAndRole, tuple[str | int, ...]] = {
        (NO_WORKER_CLASS, "infrastructure"): ("spec", "infrastructure"),
        (NO_WORKER_CLASS, "controlPlane"): ("spec", "controlPlane"),
        (NO_WORKER_CLASS, "machineInfrastructure"): ("spec", "controlPlane", "machineInfrastructure"),
    }
    for index, worker_class in enumerate(cluster_class.root.items(*_WORKER_CLASSES_PATH)):
        nesting = ("template",) if worker_class.at("template") else ()
        for role in ("bootstrap", "infrastructure"):
            paths[worker_class.text("class"), role] = (*_WORKER_CLASSES_PATH, index, *nesting, role)
    return paths


def list_secret_names(item: Object) -> Iterator[str]:
    """Yield the names of the Secrets from which a kubeadm configuration takes files and passwords."""
    control_plane_spec = item.root.at("spec", "kubeadmConfigSpec")
    template_spec = item.root.at(*TEMPLATE_SPEC_PATH)
    for spec in filter(None, (control_plane_spec, template_spec)):
        for field, source in (("files", "contentFrom"), ("users", "passwdFrom")):
            for entry in spec.items(field):
                if name := entry.text(source, "secret", "name"):
                    yield name


def declared_cluster_name(item: Object) -> str:
    """Return the name of the object's Cluster. Empty if the object does not specify it."""
    return item.root.text("spec", "clusterName") or item.label(CLUSTER_LABEL)


def _cluster_references(referrer: Object) -> Iterator[TemplateReference]:
    """Yield one reference for each distinct Cluster name in the object."""
    paths = (
        ("spec", "clusterName"),
        (*TEMPLATE_SPEC_PATH, "clusterName"),
        ("metadata", "labels", CLUSTER_LABEL),
    )
    seen: set[str] = set()
    for path in paths:
        name = referrer.root.text(*path)
        if name and name not in seen:
            seen.add(name)
            yield TemplateReference(
                referrer,
                referrer.place(*path),
                group=CLUSTER.group,
                kind=CLUSTER.name,
                namespace=referrer.namespace,
                name=name,
            )


def _read_reference(referrer: Object, *path: str | int) -> Iterator[TemplateReference]:
    """Yield the reference at the path: an ObjectReference (v1beta1) or a ContractVersionedObjectReference (v1beta2)."""
    node = referrer.root.at(*path)
    if node is None:
        return

    yield TemplateReference(
        referrer,
        referrer.place(*path, "name"),
        group=node.text("apiGroup") or node.text("apiVersion").rpartition("/")[0],
        kind=node.text("kind"),
        namespace=_target_namespace(referrer, node.text("namespace")),
        name=node.text("name"),
    )


def _target_namespace(referrer: Object, written_namespace: str) -> str:
    # Cluster API converts its own pools to v1beta2, whose references have no namespace. A namespace that is written
    # in a v1beta1 reference is lost, and the pool's own applies.
    is_cluster_api_pool = referrer.is_machine_kind or referrer.kind == "KubeadmControlPlane"
    loses_namespace = is_cluster_api_pool and referrer.version == "v1beta1"
    if loses_namespace and referrer.namespace:
        return referrer.namespace
    return written_namespace or referrer.namespace

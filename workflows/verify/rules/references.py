"""Find the references between Cluster API objects, and check that their targets exist.

A MachineDeployment, for example, refers to a bootstrap template, an infrastructure template and its Cluster.
`list_references` reads such references from a manifest, and `resolve_references` looks up their targets.

`check_references` is the rule that reports a reference without a target. The target may be managed outside this
repository, so the severity depends on the first of these cases that applies:

1. The tree has the target, but does not apply it: a warning.
2. The tree has other objects of that kind, or it is a bootstrap or control-plane kind: an error.
3. The tree has nothing of that kind: a warning, with a command that looks for the target in the cluster.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace

from guards.core.wording import join_truncated
from guards.kube.access import BOOTSTRAP_GROUP, CLUSTER, CONTROL_PLANE_GROUP
from guards.shared.naming import CLUSTER_LABEL
from workflows.verify import shell
from workflows.verify.appliers.model import Applier
from workflows.verify.findings import Severity, VerifyFinding, make_error, make_warning
from workflows.verify.objects import CLUSTER_CLASS, Object, may_be_same_namespace
from workflows.verify.tree import AppliedObject, Tree
from workflows.yamls.located import SourceLocation

TEMPLATE_SPEC_PATH = ("spec", "template", "spec")
BOOTSTRAP_REF_PATH = (*TEMPLATE_SPEC_PATH, "bootstrap", "configRef")
INFRASTRUCTURE_REF_PATH = (*TEMPLATE_SPEC_PATH, "infrastructureRef")
NO_WORKER_CLASS = ""
"""The worker class under which `class_template_refs` lists the templates of the control plane and the cluster."""
_MAX_LISTED_OBJECTS = 4


@dataclass(frozen=True, slots=True)
class TemplateReference:
    """A reference from one object to another that must exist. `place` is where the reference is written."""

    referrer: Object
    place: SourceLocation
    group: str
    kind: str
    namespace: str
    name: str

    def points_to(self, item: Object) -> bool:
        """Return whether this reference points to the object."""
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
        spec = ("spec",) if referrer.kind == "Machine" else TEMPLATE_SPEC_PATH
        yield from _read_reference(referrer, *spec, "bootstrap", "configRef")
        yield from _read_reference(referrer, *spec, "infrastructureRef")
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
    """Return the objects in the repository that `item` refers to."""
    targets = []
    for reference in list_references(item):
        if candidates := tree.resolve_reference(applier, reference.name, reference.points_to):
            targets.append(candidates[0])
    return targets


def class_template_refs(cluster_class: Object) -> dict[tuple[str, str], TemplateReference]:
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


def class_inline_templates(cluster_class: Object) -> dict[tuple[str, str], object]:
    """Return the machines' templates that a ClusterClass contains itself, as Cluster API 1.15 allows."""
    templates = {}
    for key, path in _template_paths(cluster_class).items():
        template = cluster_class.root.at(*path, "template")
        if template and key != (NO_WORKER_CLASS, "infrastructure"):
            templates[key] = template.to_python()
    return templates


def _template_paths(cluster_class: Object) -> dict[tuple[str, str], tuple[str | int, ...]]:
    """Return where a ClusterClass has each template. v1beta1 nests a pool's templates one level deeper."""
    paths: dict[tuple[str, str], tuple[str | int, ...]] = {
        (NO_WORKER_CLASS, "infrastructure"): ("spec", "infrastructure"),
        (NO_WORKER_CLASS, "controlPlane"): ("spec", "controlPlane"),
        (NO_WORKER_CLASS, "machineInfrastructure"): ("spec", "controlPlane", "machineInfrastructure"),
    }
    for number, pool in enumerate(cluster_class.root.items("spec", "workers", "machineDeployments")):
        nesting = ("template",) if pool.at("template") else ()
        for role in ("bootstrap", "infrastructure"):
            paths[pool.text("class"), role] = ("spec", "workers", "machineDeployments", number, *nesting, role)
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


def check_references(tree: Tree) -> Iterator[VerifyFinding]:
    """Yield a finding for each reference to a Cluster API object that is not in the repository.

    A kustomize build is skipped if it uses features that `verify` cannot evaluate. Such features, for example
    `replacements` or name references, may rewrite the referenced names.
    """
    for applier in tree.checked_appliers:
        if any(problem.rule == "unread" and problem.severity is Severity.ERROR for problem in applier.findings):
            continue
        for item in applier.objects:
            for reference in list_references(item):
                if not tree.resolve_reference(applier, reference.name, reference.points_to):
                    yield replace(_dangling_finding(tree, reference), missing_kind=reference.kind)


def _dangling_finding(tree: Tree, reference: TemplateReference) -> VerifyFinding:
    """Return an error if the missing target belongs in this repository, and a warning if it may come from elsewhere."""
    if unapplied := next((item for _, item in tree.applied_objects if reference.points_to(item)), None):
        where = f"{unapplied.root.place.path}:{unapplied.root.place.line}"
        text = f"refers to {reference}, which is in {where}, but nothing in this tree applies it"
        return make_warning("reference", reference.referrer, reference.place, text)

    same_kind = sorted({str(item) for _, item in tree.applied_objects if reference.matches_kind(item)})
    if same_kind or reference.group in (BOOTSTRAP_GROUP, CONTROL_PLANE_GROUP):
        existing = join_truncated(same_kind, _MAX_LISTED_OBJECTS) if same_kind else "none"
        text = f"refers to {reference}, which must exist; the tree has {existing}"
        return make_error("reference", reference.referrer, reference.place, text)
    return report_unchecked_reference(reference, f"no {reference.kind} is in this tree")


def report_unchecked_reference(reference: TemplateReference, why: str) -> VerifyFinding:
    """Return a warning that the reference cannot be checked offline, with a command that looks for its target."""
    kind = shell.name_or_placeholder(f"{reference.kind.lower()}.{reference.group}".removesuffix("."), "KIND")
    namespace = shell.name_or_placeholder(reference.namespace, "NAMESPACE")
    command = f"kubectl -n {namespace} get {kind} {shell.name_or_placeholder(reference.name)}"
    text = f"refers to {reference}, which cannot be checked: {why}"
    return make_warning("reference", reference.referrer, reference.place, text, next=command)

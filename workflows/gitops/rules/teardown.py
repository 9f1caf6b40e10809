"""Report the teardowns in a change: removals that delete machines in spite of the protection of their pools.

A commit can remove the Namespace of a cluster, or a CRD that its machines need. It can also remove the Cluster together
with the policies that protect it. If Argo CD or Flux then prunes the object, all the machines go at once.

The Clusters and pools that existed before the change, and that could be lost in this way, are called residents here.

`find_teardowns` compares `before` with `tree`, the repository after the change. For each removed object it asks which
residents would go with it, and then whether its applier would really delete it. For example, removing the Namespace
`prod` takes every resident in `prod` along, but is no teardown if its Flux Kustomization never prunes.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

from guards.core.wording.phrases import join_truncated
from guards.kube.access import (
    CAPI_GROUP,
    CLUSTER,
    MACHINE,
    MACHINE_DEPLOYMENT,
    MACHINE_SET,
    ROLLOUT_PERMIT,
    pluralize_kind,
)
from guards.shared.admission import SCALE_DOWN_STEP_LABEL
from guards.shared.naming import GATE_DISABLED, GATE_LABEL, permit_name
from workflows.gitops.appliers.model import Applier
from workflows.gitops.appliers.pruning import KEEP_ANNOTATIONS, PRUNE_FIELDS, PruneOutcome, predict_pruning
from workflows.gitops.clusters import topology
from workflows.gitops.clusters.comparison import git_diff_command
from workflows.gitops.clusters.pairs import find_cluster_name
from workflows.gitops.clusters.references import list_references
from workflows.gitops.findings import VerifyFinding, make_error, make_warning
from workflows.gitops.objects import Object, may_be_same_namespace
from workflows.gitops.rules.pruned import CRD_KIND, NAMESPACE_KIND, find_removed_objects, has_machines, is_same_cluster
from workflows.gitops.tree import AppliedObject, Tree, name_of
from workflows.manifests.admission import deletion, namespaces, protection

RULE = "teardown"


@dataclass(frozen=True, slots=True)
class Teardown:
    """An object that its applier no longer applies, and whose deletion would remove machines."""

    removed_object: Object  # a Namespace, a CRD, or a Cluster or control plane that also loses its protection
    old_applier: Applier  # what applied it before the change
    new_applier_manifest: Object | None
    """That Application, Kustomization or HelmRelease after the change. None if it is gone, or was never known."""
    prune_outcome: PruneOutcome
    lost_objects: tuple[AppliedObject, ...]
    """The Clusters and pools that are deleted with it. A RolloutPermit that is still applied stands for its cluster."""


def check_teardowns(tree: Tree, before: Tree, since: str) -> Iterator[VerifyFinding]:
    """Yield an error for each teardown, or a warning if Argo CD waits for a person before it deletes."""
    reported: set[tuple[str, ...]] = set()
    for teardown in sorted(find_teardowns(tree, before), key=_precedence):
        names = _list_lost_clusters(before, teardown)
        if has_machines(teardown.removed_object):  # a Cluster and its control plane are one teardown
            namespace = teardown.removed_object.namespace or teardown.old_applier.default_namespace
            cluster = (teardown.old_applier.destination_cluster_id, namespace, *names)
            if cluster in reported:
                continue
            reported.add(cluster)

        if teardown.new_applier_manifest:  # point to the setting that turns pruning on
            prune_field = PRUNE_FIELDS.get(teardown.new_applier_manifest.kind, ())
            place = teardown.new_applier_manifest.place(*prune_field)
        else:
            place = teardown.removed_object.place()

        cause = _describe_cause(teardown)
        remedy = _describe_remedy(teardown)
        text = f"{cause} would delete the machines of Cluster {join_truncated(names)} at once. {remedy}"
        report = make_error if teardown.prune_outcome is PruneOutcome.DELETED else make_warning
        command = git_diff_command(since, teardown.removed_object.place())
        yield report(RULE, teardown.removed_object, place, text, next=command)


def _precedence(teardown: Teardown) -> tuple[bool, bool]:
    """Return a sort key that puts errors before warnings, and a Cluster before its control plane.

    The order matters because only the first teardown of each cluster is reported.
    """
    return teardown.prune_outcome is not PruneOutcome.DELETED, teardown.removed_object.is_control_plane


def _describe_cause(teardown: Teardown) -> str:
    """Return the start of the message, which continues with "would delete the machines"."""
    with_protection = " together with its protection" if has_machines(teardown.removed_object) else ""
    if teardown.old_applier.manifest is None:
        return f"leaves git{with_protection}, and pruning it"
    if teardown.new_applier_manifest is None:
        return f"loses {teardown.old_applier.display_name}{with_protection}, and deleting that"
    if teardown.prune_outcome is PruneOutcome.DELETED:
        return f"leaves {teardown.old_applier.display_name}{with_protection}, and pruning it"
    return f"leaves {teardown.old_applier.display_name}{with_protection}, and a sync with pruning"


def format_keep_annotations(applier: Applier) -> str:
    """Name the annotation that prevents pruning. For a plain folder, name both Argo CD's and Flux's."""
    if applier.manifest:
        return f"`{KEEP_ANNOTATIONS[applier.manifest.kind]}`"
    return f"`{KEEP_ANNOTATIONS['Application']}` or `{KEEP_ANNOTATIONS['Kustomization']}`"


def _list_lost_clusters(before: Tree, teardown: Teardown) -> list[str]:
    """Return the names of the clusters that lose machines. A pool whose cluster is unknown gives its own name."""
    names = set()
    for applier, manifest in teardown.lost_objects:
        cluster_name = find_cluster_name(before, (applier, manifest))
        names.add(cluster_name or manifest.name)
    return sorted(names)


def _describe_remedy(teardown: Teardown) -> str:
    annotations = format_keep_annotations(teardown.old_applier)
    remove_last = "its protection" if has_machines(teardown.removed_object) else f"the {teardown.removed_object.kind}"
    return (
        f"To keep them, restore it, or give it the annotation {annotations} in an earlier commit. "
        f"To tear down, delete the Cluster first, and remove {remove_last} in a later commit"
    )


def find_teardowns(tree: Tree, before: Tree) -> Iterator[Teardown]:
    """Yield the teardowns between two states of a repository. An object that nothing would delete is left out."""
    residents = _list_residents(tree, before)
    for applier, manifest, new_applier_manifest in find_removed_objects(tree, before, _can_tear_down):
        lost_objects = _find_lost_objects(tree, before, (applier, manifest), residents)
        if not lost_objects:
            continue
        outcome = _predict_deletion(applier, manifest, new_applier_manifest)
        if outcome is not PruneOutcome.KEPT:
            yield Teardown(
                manifest,
                applier,
                new_applier_manifest=new_applier_manifest,
                prune_outcome=outcome,
                lost_objects=tuple(lost_objects),
            )


def _list_residents(tree: Tree, before: Tree) -> list[AppliedObject]:
    """Return the Clusters and pools that were deployed before the change.

    A RolloutPermit that is still applied is included too. It shows that a cluster exists in its namespace, even if the
    Cluster is not in this repository.
    """
    permits = set()
    for applier, manifest in tree.applied_objects:
        if manifest.is_kind(ROLLOUT_PERMIT):
            permits.add((applier.identity, manifest.key))

    residents = []
    for applier, manifest in before.applied_objects:
        if applier.is_deployed and (has_machines(manifest) or (applier.identity, manifest.key) in permits):
            residents.append((applier, manifest))
    return residents


def _find_lost_objects(
    tree: Tree, before: Tree, removed: AppliedObject, residents: list[AppliedObject]
) -> list[AppliedObject]:
    """Return the Clusters and pools that the deletion of one object would take along."""
    applier, manifest = removed
    if (manifest.group, manifest.kind) == NAMESPACE_KIND:
        if manifest.name in namespaces.UNDELETABLE_NAMESPACES:  # the API server refuses to delete it
            return []
        candidates = _in_same_cluster(applier, residents)
        return [resident for resident in candidates if _is_in_namespace(applier, manifest, resident)]
    if (manifest.group, manifest.kind) == CRD_KIND:
        candidates = _in_same_cluster(applier, residents)
        return [resident for resident in candidates if manifest.name in _required_crd_names(before, resident)]

    # A Cluster or a control plane counts only if it also loses some of its protection.
    cluster = find_cluster_name(before, removed)
    old_protection = _find_protection(before, applier, manifest, cluster)
    new_protection = _find_protection(tree, applier, manifest, cluster)
    lost_protection = old_protection - new_protection
    return [removed] if lost_protection else []


def _predict_deletion(applier: Applier, manifest: Object, new_applier_manifest: Object | None) -> PruneOutcome:
    # A control plane is owned by its Cluster, and Argo CD prunes no object that has an owner.
    if manifest.is_control_plane and new_applier_manifest and new_applier_manifest.kind == "Application":
        return PruneOutcome.KEPT
    return predict_pruning(manifest, applier.manifest, new_applier_manifest)


def _can_tear_down(manifest: Object) -> bool:
    group_kind = manifest.group, manifest.kind
    is_capi_crd = group_kind == CRD_KIND and manifest.name.endswith(f".{CAPI_GROUP}")
    return is_capi_crd or group_kind == NAMESPACE_KIND or manifest.is_kind(CLUSTER) or manifest.is_control_plane


def _is_in_namespace(applier: Applier, namespace: Object, resident: AppliedObject) -> bool:
    """Return whether a Cluster or a pool is in the Namespace that `applier` applies.

    An object without a namespace is taken to be in the Namespace that is applied along with it.
    """
    resident_applier, manifest = resident
    name = manifest.namespace or resident_applier.default_namespace
    if not name:
        return resident_applier is applier
    return name == namespace.name


def _required_crd_names(tree: Tree, resident: AppliedObject) -> set[str]:
    """Return the names of the Cluster API CRDs without which the machines of a Cluster or a pool cannot exist."""
    applier, manifest = resident
    kinds = {(CAPI_GROUP, CLUSTER.name), (CAPI_GROUP, MACHINE.name), (manifest.group, manifest.kind)}
    if manifest.is_kind(MACHINE_DEPLOYMENT) or topology.list_worker_pools(manifest):
        kinds |= {(CAPI_GROUP, MACHINE_DEPLOYMENT.name), (CAPI_GROUP, MACHINE_SET.name)}

    references = list(list_references(manifest))
    if manifest.root.at(*topology.TOPOLOGY_PATH):
        cluster_class = topology.find_cluster_class(tree, applier, manifest)
        if cluster_class:
            references += list_references(cluster_class)
    # Machines need the kind that a template creates, such as Metal3Machine for a Metal3MachineTemplate.
    kinds |= {(reference.group, reference.kind.removesuffix("Template")) for reference in references}
    return {f"{pluralize_kind(kind)}.{group}" for group, kind in kinds if not group.startswith("bootstrap.")}


class _Safeguard(NamedTuple):
    """One part of a cluster's protection, in a form that can be compared between two commits."""

    applier_identity: str
    kind: str
    name_or_label: str


def _find_protection(tree: Tree, applier: Applier, item: Object, cluster: str) -> set[_Safeguard]:
    """Return the policies, bindings and RolloutPermit labels that implement a cluster's `protect` setting.

    They are looked up in the management cluster to which the applier deploys.
    """
    namespace = item.namespace or applier.default_namespace or "default"
    if _is_gate_disabled(tree, applier, namespace):
        return set()

    labels = set(_find_permit_labels(tree, applier, namespace, cluster))
    bindings = _find_by_name(tree, applier, protection.binding_name(namespace, cluster))
    if not labels and not bindings:
        return set()  # the policies serve the whole namespace, so alone they show nothing about this cluster

    policies = _find_by_name(tree, applier, protection.policy_name(namespace), deletion.policy_name(namespace))
    objects = {_Safeguard(owner.identity, manifest.kind, manifest.name) for owner, manifest in bindings + policies}
    return labels | objects


def _is_gate_disabled(tree: Tree, applier: Applier, namespace: str) -> bool:
    for _, manifest in _find_by_name(tree, applier, namespace):
        if (manifest.group, manifest.kind) == NAMESPACE_KIND and manifest.label(GATE_LABEL) == GATE_DISABLED:
            return True
    return False


def _find_permit_labels(tree: Tree, applier: Applier, namespace: str, cluster: str) -> Iterator[_Safeguard]:
    for owner, permit in _find_by_name(tree, applier, permit_name(cluster)):
        for key in (protection.BUDGET_LABEL, SCALE_DOWN_STEP_LABEL):
            if permit.label(key) and may_be_same_namespace(permit.namespace, namespace):
                yield _Safeguard(owner.identity, permit.kind, key)


def _find_by_name(tree: Tree, applier: Applier, *names: str) -> list[AppliedObject]:
    """Return the objects with these names at the applier's destination."""
    objects = []
    for name in names:
        objects += tree.index_visible_objects(applier, name_of).get(name, [])
    return _in_same_cluster(applier, objects)


def _in_same_cluster(applier: Applier, objects: list[AppliedObject]) -> list[AppliedObject]:
    return [(owner, manifest) for owner, manifest in objects if is_same_cluster(applier, owner)]

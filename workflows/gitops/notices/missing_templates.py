"""Detect the bootstrap and infrastructure templates that a pool references, but the repository does not apply.

With a typo in a template's name, Cluster API can delete an old machine and then fail to create its successor. A
template may also be applied from another repository, though. So its absence is an error only if this repository
normally holds the pool's templates, and otherwise a warning.

For example, a commit changes a pool's reference from `workers-v1` to `workers-v2`, which no file defines. `workers-v1`
is then the *predecessor* of the missing template. The first of these cases decides:

1. The name contains a variable, or the applier of the pool or of the predecessor was not read completely: a warning.
2. This repository applied the predecessor: an error.
3. The pool's applier has another template of that kind in that namespace: an error.
4. Otherwise: a warning.
"""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace

from guards.core.wording.phrases import join_truncated
from guards.kube.access import CLUSTER
from guards.shared.preconditions import is_waived, waiver_instructions
from workflows.gitops.appliers.model import Applier
from workflows.gitops.changes.enforced import read_list_parameter
from workflows.gitops.clusters import topology
from workflows.gitops.clusters.comparison import pair_with_base_objects
from workflows.gitops.clusters.pairs import ClusterKey, cluster_key_of
from workflows.gitops.clusters.references import TemplateReference, list_references
from workflows.gitops.findings import Severity, VerifyFinding, make_error
from workflows.gitops.inputs import may_have_unread_manifests
from workflows.gitops.objects import Object, may_be_same_namespace
from workflows.gitops.rules.dangling_references import report_unchecked_reference
from workflows.gitops.rules.pruned import has_machines
from workflows.gitops.tree import CLUSTERCTL_VARIABLE, Tree

RULE = "missing-template"
"""The rule ID reported for a missing template. A run uses the same ID when it checks the live objects."""
_MAX_LISTED_ALTERNATIVES = 4


@dataclass(frozen=True, slots=True)
class MissingTemplate:
    """A template that a pool or a ClusterClass refers to, but that the repository does not apply."""

    cluster_key: ClusterKey
    reference: TemplateReference
    finding: VerifyFinding  # an error if it is certainly missing, a warning if it may be applied from elsewhere
    is_new: bool  # the commits caused the problem, by adding the reference or removing the template


@dataclass(frozen=True, slots=True)
class _Template:
    """A template that a pool refers to: its API group, and the Applications or Kustomizations that deploy it."""

    group: str
    appliers: list[Applier]


def find_missing_templates(
    after: Tree, before: Tree, rolling_clusters: Collection[ClusterKey]
) -> Iterator[MissingTemplate]:
    """Yield the templates that a pool refers to, but that the repository lacks after the change.

    For the `rolling_clusters`, yield every missing template. For other clusters, yield only those that were not
    already missing before the change.
    """
    # Several appliers can apply one manifest, so its earlier version is looked up by the identity of both.
    old_versions = {}
    for change in pair_with_base_objects(after, before):
        applier, manifest = change.after
        old_versions[id(applier), id(manifest)] = change.before

    for applier, manifest in after.readable_objects:
        if not has_machines(manifest):
            continue
        cluster_key = cluster_key_of(after, (applier, manifest))
        old_version = old_versions.get((id(applier), id(manifest)))
        old_templates = _used_templates(before, *old_version) if old_version else {}
        references = _template_references(after, applier, manifest)
        references_by_text = {str(reference): reference for reference in references}

        for text, reference in references_by_text.items():
            if _appliers_of(after, applier, reference):
                continue
            was_missing = text in old_templates and not old_templates[text].appliers
            if was_missing and cluster_key not in rolling_clusters:
                continue

            predecessors = _predecessors(reference, old_templates, references_by_text)
            finding = _report_missing(after, applier, cluster_key, reference, predecessors)
            yield MissingTemplate(cluster_key, reference, finding, is_new=not was_missing)


def _report_missing(
    tree: Tree, applier: Applier, cluster_key: ClusterKey, reference: TemplateReference, predecessors: list[_Template]
) -> VerifyFinding:
    if _is_certainly_missing(tree, applier, reference, predecessors):
        finding = _missing_template_error(tree, reference)
    else:
        finding = report_unchecked_reference(reference, "it may be applied from outside this tree")

    if is_waived(read_list_parameter(tree, cluster_key, "waive"), RULE, reference.name):
        return replace(finding, severity=Severity.WARNING, description=f"waived: {finding.description}")
    return finding


def _used_templates(tree: Tree, applier: Applier, manifest: Object) -> dict[str, _Template]:
    """Return the templates that a pool or a Cluster refers to, by the text of each reference."""
    templates = {}
    for reference in _template_references(tree, applier, manifest):
        appliers = _appliers_of(tree, applier, reference)
        templates[str(reference)] = _Template(reference.group, appliers)
    return templates


def _predecessors(
    reference: TemplateReference,
    old_templates: Mapping[str, _Template],
    references_by_text: Mapping[str, TemplateReference],
) -> list[_Template]:
    """Return the templates of the earlier commit that the template `reference` may have replaced.

    Bootstrap and infrastructure templates are matched separately, because they may be kept in different repositories.
    """
    if str(reference) in old_templates:
        return [old_templates[str(reference)]]

    # An old template in the API group of another current reference was replaced by that reference, not by this one.
    groups_of_other_templates = {other.group for other in references_by_text.values()}
    groups_of_other_templates.discard(reference.group)
    predecessors = []
    for text, old in old_templates.items():
        if text not in references_by_text and old.group not in groups_of_other_templates:
            predecessors.append(old)
    return predecessors


def _template_references(tree: Tree, applier: Applier, manifest: Object) -> list[TemplateReference]:
    """Return the references to bootstrap and infrastructure templates in a pool's manifest.

    If the manifest is a Cluster, return the template references in its ClusterClass.
    """
    source: Object | None = manifest
    if manifest.is_kind(CLUSTER):
        source = topology.find_cluster_class(tree, applier, manifest)
    if source is None:
        return []
    templates = []
    for reference in list_references(source):
        if reference.kind != CLUSTER.name:
            templates.append(replace(reference, namespace=reference.namespace or applier.default_namespace))
    return templates


def _appliers_of(tree: Tree, applier: Applier, reference: TemplateReference) -> list[Applier]:
    """Return the Applications, Kustomizations or folders that deploy the template. Empty if it is missing."""
    matches = tree.resolve_reference(applier, reference.name, reference.points_to)
    return [template_applier for template_applier, _ in matches]


def _is_certainly_missing(
    tree: Tree, applier: Applier, reference: TemplateReference, predecessors: list[_Template]
) -> bool:
    """Return whether a template that the repository lacks is certainly missing, rather than deployed from elsewhere.

    This requires that the pool's templates are normally kept in this repository, and that all their sources were read.
    """
    if CLUSTERCTL_VARIABLE in reference.name:  # the real name is unknown
        return False

    predecessor_applier_ids = set()
    for template in predecessors:
        for predecessor_applier in template.appliers:
            predecessor_applier_ids.add(predecessor_applier.identity)

    predecessor_appliers = [other for other in tree.appliers if other.identity in predecessor_applier_ids]
    if may_have_unread_manifests(applier) or any(may_have_unread_manifests(other) for other in predecessor_appliers):
        return False
    if predecessor_applier_ids:  # this repository applied the template's predecessor
        return True
    return any(_has_same_kind_and_namespace(reference, manifest) for manifest in applier.objects)


def _has_same_kind_and_namespace(reference: TemplateReference, manifest: Object) -> bool:
    return reference.matches_kind(manifest) and may_be_same_namespace(reference.namespace, manifest.namespace)


def _missing_template_error(tree: Tree, reference: TemplateReference) -> VerifyFinding:
    alternatives = set()
    for applier, manifest in tree.applied_objects:
        if applier.is_deployed and _has_same_kind_and_namespace(reference, manifest):
            alternatives.add(manifest.name)
    text = f"refers to {reference}, which this tree does not apply, so no new machine can be created"
    if alternatives:
        text += f"; it applies {join_truncated(sorted(alternatives), _MAX_LISTED_ALTERNATIVES)}"
    text += "; correct the name, or add the template and list its file in the kustomization, if there is one"
    text += f"; or {waiver_instructions(RULE, reference.name)}"
    return make_error(RULE, reference.referrer, reference.place, text)

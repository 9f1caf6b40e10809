"""Detect the bootstrap and infrastructure templates that a pool references, but the repository does not apply.

With a typo in a template's name, Cluster API can delete an old machine and then fail to create its successor. A
template may also be applied from another repository, though. So its absence is an error only if this repository
normally holds the pool's templates, and otherwise a warning.
"""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace

from guards.core.wording import join_truncated
from guards.kube.access import CLUSTER
from guards.shared.preconditions import is_waived, waiver_instructions
from workflows.plan.changes import ClusterKey, cluster_key_of
from workflows.plan.enforced import read_list_parameter
from workflows.verify.appliers.model import Applier
from workflows.verify.findings import Severity, VerifyFinding, make_error
from workflows.verify.inputs import is_incomplete
from workflows.verify.objects import Object, may_be_same_namespace
from workflows.verify.rules import topology
from workflows.verify.rules.changes import pair_with_earlier
from workflows.verify.rules.pruned import has_machines
from workflows.verify.rules.references import TemplateReference, list_references, report_unchecked_reference
from workflows.verify.tree import CLUSTERCTL_VARIABLE, Tree

RULE = "missing-template"
"""The rule ID reported for a missing template. A run uses the same ID when it checks the live objects."""


@dataclass(frozen=True, slots=True)
class MissingTemplate:
    """A template that a pool or a ClusterClass refers to, but that the repository does not apply."""

    cluster_key: ClusterKey
    reference: TemplateReference
    finding: VerifyFinding
    """An error if the template is certainly missing, or a warning if it may be applied from elsewhere."""
    is_new: bool
    """True if the previewed commits caused the problem, by adding the reference or removing the template."""


@dataclass(frozen=True, slots=True)
class _Template:
    """A template that a pool refers to: its API group, and the Applications or Kustomizations that deploy it."""

    group: str
    owners: list[Applier]


def find_missing_templates(
    after: Tree, before: Tree, rolling_clusters: Collection[ClusterKey]
) -> Iterator[MissingTemplate]:
    """Yield the templates that a pool refers to, but that the repository lacks after the change.

    For the `rolling_clusters`, yield every missing template. For other clusters, yield only those that were not
    already missing before the change.
    """
    old_versions = {(id(applier), id(item)): old for (applier, item), old in pair_with_earlier(after, before)}
    for applier, item in after.checked_objects:
        if not has_machines(item):
            continue
        cluster_key = cluster_key_of(after, (applier, item))
        old = old_versions.get((id(applier), id(item)))
        old_templates = _used_templates(before, *old) if old else {}
        references_by_name = {str(reference): reference for reference in _template_references(after, applier, item)}

        for name, reference in references_by_name.items():
            if _appliers_of(after, applier, reference):
                continue
            was_missing = name in old_templates and not old_templates[name].owners
            if was_missing and cluster_key not in rolling_clusters:
                continue

            predecessors = _predecessors(reference, old_templates, references_by_name)
            if _is_certainly_missing(after, applier, reference, predecessors):
                problem = _missing_template_error(after, reference)
            else:
                problem = report_unchecked_reference(reference, "it may be applied from outside this tree")
            problem = _apply_waiver(after, cluster_key, reference, problem)
            yield MissingTemplate(cluster_key, reference, problem, is_new=not was_missing)


def _apply_waiver(
    tree: Tree, cluster_key: ClusterKey, reference: TemplateReference, problem: VerifyFinding
) -> VerifyFinding:
    """Lower the finding to a warning if the cluster's `waive` parameter covers this template."""
    if is_waived(read_list_parameter(tree, cluster_key, "waive"), RULE, reference.name):
        return replace(problem, level=Severity.WARNING, text=f"waived: {problem.text}")
    return problem


def _used_templates(tree: Tree, applier: Applier, item: Object) -> dict[str, _Template]:
    references = _template_references(tree, applier, item)
    return {
        str(reference): _Template(reference.group, _appliers_of(tree, applier, reference)) for reference in references
    }


def _predecessors(
    reference: TemplateReference,
    old_templates: Mapping[str, _Template],
    references_by_name: Mapping[str, TemplateReference],
) -> list[_Template]:
    """Return the templates of the earlier commit that the template `reference` may have replaced.

    Bootstrap and infrastructure templates are matched separately, because they may be kept in different repositories.
    """
    if str(reference) in old_templates:
        return [old_templates[str(reference)]]
    other_groups = {other.group for other in references_by_name.values()} - {reference.group}
    return [
        old for name, old in old_templates.items() if name not in references_by_name and old.group not in other_groups
    ]


def _template_references(tree: Tree, applier: Applier, item: Object) -> list[TemplateReference]:
    """Return the references to bootstrap and infrastructure templates in a pool's manifest.

    If the manifest is a Cluster, return the template references in its ClusterClass.
    """
    source = topology.find_cluster_class(tree, applier, item) if item.is_a(CLUSTER) else item
    if source is None:
        return []
    templates = []
    for reference in list_references(source):
        if reference.kind != CLUSTER.name:
            templates.append(replace(reference, namespace=reference.namespace or applier.namespace))
    return templates


def _appliers_of(tree: Tree, applier: Applier, reference: TemplateReference) -> list[Applier]:
    """Return the Applications, Kustomizations or folders that deploy the template. Empty if it is missing."""
    return [owner for owner, _ in tree.resolve_reference(applier, reference.name, reference.points_to)]


def _is_certainly_missing(
    tree: Tree, applier: Applier, reference: TemplateReference, predecessors: list[_Template]
) -> bool:
    """Return whether a template that the repository lacks is certainly missing, rather than deployed from elsewhere.

    This requires that the pool's templates are normally kept in this repository, and that all their sources were read.
    """
    former_owners = set()
    for template in predecessors:
        for owner in template.owners:
            former_owners.add(owner.identity)

    sources = [applier, *(source for source in tree.appliers if source.identity in former_owners)]
    if CLUSTERCTL_VARIABLE in reference.name or any(is_incomplete(source) for source in sources):
        return False
    return bool(former_owners) or any(_has_same_kind_and_namespace(reference, item) for item in applier.objects)


def _has_same_kind_and_namespace(reference: TemplateReference, item: Object) -> bool:
    return reference.matches_kind(item) and may_be_same_namespace(reference.namespace, item.namespace)


def _missing_template_error(tree: Tree, reference: TemplateReference) -> VerifyFinding:
    alternatives = {
        item.name
        for applier, item in tree.applied_objects
        if applier.is_deployed and _has_same_kind_and_namespace(reference, item)
    }
    text = f"refers to {reference}, which this tree does not apply, so no new machine can be created"
    if alternatives:
        text += f"; it applies {join_truncated(sorted(alternatives), 4)}"
    text += "; correct the name, or add the template and list its file in the kustomization, if there is one"
    text += f"; or {waiver_instructions(RULE, reference.name)}"
    return make_error(RULE, reference.referrer, reference.place, text)

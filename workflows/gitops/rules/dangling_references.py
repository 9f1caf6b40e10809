"""Check that the references between Cluster API objects have a target.

`check_references` is the rule that reports a reference without a target. The target may be managed outside this
repository, so the severity depends on the first of these cases that applies:

1. The tree has the target, but does not apply it: a warning.
2. The tree has other objects of that kind, or it is a bootstrap or control-plane kind: an error.
3. The tree has nothing of that kind: a warning, with a command that looks for the target in the cluster.
"""

from collections.abc import Iterator
from dataclasses import replace

from guards.core.wording.phrases import join_truncated
from guards.kube.access import BOOTSTRAP_GROUP, CONTROL_PLANE_GROUP
from workflows.gitops.clusters.references import TemplateReference, list_references
from workflows.gitops.findings import Severity, VerifyFinding, make_error, make_warning
from workflows.gitops.tree import Tree
from workflows.terminal import shell

_MAX_LISTED_OBJECTS = 4


def check_references(tree: Tree) -> Iterator[VerifyFinding]:
    """Yield a finding for each reference to a Cluster API object that is not in the repository.

    A kustomize build is skipped if it uses features that `verify` cannot evaluate. Such features, for example
    `replacements` or name references, may rewrite the referenced names.
    """
    for applier in tree.checked_appliers:
        if any(problem.rule == "unread" and problem.severity is Severity.ERROR for problem in applier.findings):
            continue
        for item in applier.objects:
            if item.unknown_version_reason:
                continue
            for reference in list_references(item):
                if not tree.resolve_reference(applier, reference.name, reference.points_to):
                    yield replace(_dangling_finding(tree, reference), missing_kind=reference.kind)


def _dangling_finding(tree: Tree, reference: TemplateReference) -> VerifyFinding:
    """Return an error if the missing target belongs in this repository, and a warning if it may come from elsewhere."""
    for _, item in tree.applied_objects:
        if reference.points_to(item):
            where = f"{item.root.place.path}:{item.root.place.line}"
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
    warning = make_warning("reference", reference.referrer, reference.place, text, next=command)
    return replace(warning, unchecked_object=str(reference))

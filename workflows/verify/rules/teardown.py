"""The `verify` rule against a commit that deletes all the machines of a cluster at once.

Such a *teardown* removes the cluster's Namespace, a CRD, or the Cluster together with its protection. The sibling
module losses.py finds the teardowns, and this module words the findings.
"""

from collections.abc import Iterator

from guards.core.wording import join_truncated
from workflows.verify.appliers.pruning import KEEP_ANNOTATIONS, PRUNE_FIELDS, PruneOutcome
from workflows.verify.findings import VerifyFinding, make_error, make_warning
from workflows.verify.rules.changes import git_diff_command
from workflows.verify.rules.losses import Teardown, find_teardowns
from workflows.verify.rules.pairs import find_cluster_name
from workflows.verify.rules.pruned import has_machines
from workflows.verify.tree import Tree

RULE = "teardown"


def check_teardowns(tree: Tree, before: Tree, since: str) -> Iterator[VerifyFinding]:
    """Yield an error for each teardown, or a warning if Argo CD waits for a person before it deletes."""
    reported: set[tuple[str, ...]] = set()
    for removal in sorted(find_teardowns(tree, before), key=_precedence):
        names = sorted({find_cluster_name(before, (owner, lost)) or lost.name for owner, lost in removal.lost_objects})
        if has_machines(removal.item):  # a Cluster and its control plane are one teardown
            cluster = (removal.applier.destination, removal.item.namespace or removal.applier.namespace, *names)
            if cluster in reported:
                continue
            reported.add(cluster)

        if removal.new_manifest:  # point to the setting that turns pruning on
            prune_field = PRUNE_FIELDS.get(removal.new_manifest.kind, ())
            place = removal.new_manifest.place(*prune_field)
        else:
            place = removal.item.place()

        cause = _describe_cause(removal)
        remedy = _describe_remedy(removal)
        text = f"{cause} would delete the machines of Cluster {join_truncated(names)} at once. {remedy}"
        report = make_error if removal.outcome is PruneOutcome.DELETED else make_warning
        yield report(RULE, removal.item, place, text, next=git_diff_command(since, removal.item.place()))


def _precedence(removal: Teardown) -> tuple[bool, bool]:
    """Return a sort key that puts errors before warnings, and a Cluster before its control plane.

    The order matters because only the first teardown of each cluster is reported.
    """
    return removal.outcome is not PruneOutcome.DELETED, removal.item.is_control_plane


def _describe_cause(removal: Teardown) -> str:
    """Return the start of the message, which continues with "would delete the machines"."""
    with_protection = " together with its protection" if has_machines(removal.item) else ""
    if removal.applier.manifest is None:
        return f"leaves git{with_protection}, and pruning it"
    if removal.new_manifest is None:
        return f"loses {removal.applier.label}{with_protection}, and deleting that"
    action = "pruning it" if removal.outcome is PruneOutcome.DELETED else "a sync with pruning"
    return f"leaves {removal.applier.label}{with_protection}, and {action}"


def _describe_remedy(removal: Teardown) -> str:
    kinds = [removal.applier.manifest.kind] if removal.applier.manifest else ["Application", "Kustomization"]
    annotations = " or ".join(f"`{KEEP_ANNOTATIONS[kind]}`" for kind in kinds)
    remove_last = "its protection" if has_machines(removal.item) else f"the {removal.item.kind}"
    return (
        f"To keep them, restore it, or give it the annotation {annotations} in an earlier commit. "
        f"To tear down, delete the Cluster first, and remove {remove_last} in a later commit"
    )

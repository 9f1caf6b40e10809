"""The `verify` rule against a commit that deletes all the machines of a cluster at once.

Such a *teardown* removes the cluster's Namespace, a CRD, or the Cluster together with its protection. The sibling
module losses.py finds the teardowns, and this module words the findings.
"""

from collections.abc import Iterator

from guards.core.wording import join_truncated
from workflows.verify.appliers.model import Applier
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
    action = "pruning it" if teardown.prune_outcome is PruneOutcome.DELETED else "a sync with pruning"
    return f"leaves {teardown.old_applier.display_name}{with_protection}, and {action}"


def format_keep_annotations(applier: Applier) -> str:
    """Name the annotation that prevents pruning. For a plain folder, name both Argo CD's and Flux's."""
    kinds = [applier.manifest.kind] if applier.manifest else ["Application", "Kustomization"]
    return " or ".join(f"`{KEEP_ANNOTATIONS[kind]}`" for kind in kinds)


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

"""Warn about machine templates that would give a successor the wrong host, or a host that was not wiped.

Without a spare server, a successor needs the host that the old machine has just freed. Two template fields affect that.
Metal3's `nodeReuse` reserves the freed host for the same pool, and Sidero's `serverRef` names one fixed Server.
"""

from collections.abc import Iterator

from guards.core.wording.phrases import join_truncated
from workflows.gitops.appliers.pruning import PruneOutcome, predict_pruning
from workflows.gitops.clusters.comparison import git_diff_command, pair_with_base_objects
from workflows.gitops.clusters.references import TEMPLATE_SPEC_PATH, resolve_references
from workflows.gitops.edits.effect import Effect
from workflows.gitops.findings import VerifyFinding, make_warning
from workflows.gitops.objects import Object
from workflows.gitops.rules.pruned import find_removed_objects
from workflows.gitops.rules.teardown import format_keep_annotations
from workflows.gitops.tree import Tree


def check_node_reuse(tree: Tree, before: Tree, since: str) -> Iterator[VerifyFinding]:
    """Yield a warning for each template with `nodeReuse` that is pruned while its machines are being replaced.

    Metal3 reads that field from a machine's own template when it releases the host.
    """
    pools_by_template = _rolling_pools_by_template(tree, before)
    if not pools_by_template:
        return

    for applier, template, new_manifest in find_removed_objects(tree, before, _reuses_nodes):
        if id(template) not in pools_by_template:
            continue
        outcome = predict_pruning(template, applier.manifest, new_manifest)
        if outcome is not PruneOutcome.KEPT:
            annotations = format_keep_annotations(applier)
            pool_names = join_truncated(pools_by_template[id(template)])
            text = (
                f"is no longer applied, but nodeReuse needs it until the rollout of {pool_names} has "
                "ended: once it is pruned, no host is reserved for its pool. Keep it, or give it the annotation "
                f"{annotations} in an earlier commit"
            )
            command = git_diff_command(since, template.place())
            yield make_warning("reference", template, template.place(), text, next=command)


def _rolling_pools_by_template(tree: Tree, before: Tree) -> dict[int, list[str]]:
    """Return the names of the pools that may roll out, by the `id` of their old template with `nodeReuse`."""
    pools_by_template: dict[int, list[str]] = {}
    for pair in pair_with_base_objects(tree, before):
        if pair.field_paths_with_effect(Effect.REPLACES, Effect.MAY_REPLACE):
            _, pool = pair.after
            for _, template in resolve_references(before, *pair.before):
                if _reuses_nodes(template):
                    pools_by_template.setdefault(id(template), []).append(pool.name)
    return pools_by_template


def _reuses_nodes(item: Object) -> bool:
    return item.kind == "Metal3MachineTemplate" and item.root.text("spec", "nodeReuse") == "True"


def check_server_refs(tree: Tree) -> Iterator[VerifyFinding]:
    """Warn about each Sidero template that names its Server in `serverRef`.

    Sidero binds such a Server without wiping it. If a rollout has just freed that Server, it still holds the old
    machine's data, and the repository cannot show whether this is the case.
    """
    for _, template in tree.checked_objects:
        server = template.root.text(*TEMPLATE_SPEC_PATH, "serverRef", "name")
        if template.kind == "MetalMachineTemplate" and server:
            text = (
                f"names Server {server} in serverRef, so Sidero would bind it to a successor without a wipe, and "
                "preconditions.hosts holds such a rollout. With the next upgrade, change to a template of a new name "
                "whose serverClassRef selects only this Server (docs/hosts.md#templates-with-serverref)"
            )
            yield make_warning("reference", template, template.place(*TEMPLATE_SPEC_PATH, "serverRef"), text)

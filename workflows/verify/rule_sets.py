"""The rules that `verify` and `plan` run, grouped by what they read: objects, files or changes."""

from collections.abc import Callable, Iterator

from workflows.verify.findings import VerifyFinding
from workflows.verify.rules import (
    applied_twice,
    appliers,
    argo,
    dangling_references,
    fixed,
    gate,
    groups,
    health,
    health_checks,
    host_templates,
    hosts,
    immutable_templates,
    parallel,
    plaintext,
    pools,
    pruned,
    rejected,
    safeguards,
    secrets,
    successors,
    teardown,
    uncovered,
    unlisted,
    version_steps,
    waves,
)
from workflows.verify.tree import Tree

Rule = Callable[[Tree], Iterator[VerifyFinding]]


def check_build_errors(tree: Tree) -> Iterator[VerifyFinding]:
    """Yield the repository's kustomize build errors and YAML parse errors.

    `verify` calls this once for the deployed manifests, and again for the undeployed ones if there are any. Parse
    errors in files that no build uses are reported only by the last call.
    """
    paths: set[str] = set()
    for applier in tree.checked_appliers:
        yield from applier.findings
        paths |= applier.file_paths

    if _is_last_pass(tree):
        paths |= tree.document_cache.findings_by_path.keys() - tree.used_files
    for path in sorted(paths):
        yield from tree.document_cache.findings_by_path.get(path, [])


def _is_last_pass(tree: Tree) -> bool:
    """Return whether this pass of the rules is the last with something to check. Undeployed manifests come last."""
    has_undeployed = any(not applier.is_deployed for applier in tree.appliers)
    if has_undeployed:
        return not tree.is_checking_deployed
    return tree.is_checking_deployed


OBJECT_RULES: tuple[Rule, ...] = (
    pools.check_pools,
    gate.check_gate_coverage,
    waves.check_apply_order,
    health.check_sync_deadlock,
    health_checks.check_startup_timeouts,
    successors.check_successors,
    dangling_references.check_references,
    host_templates.check_server_refs,
    argo.check_mutex,
    argo.check_worker_triggers,
    secrets.check_decryption,
    appliers.check_forced_namespaces,
    appliers.check_cluster_classes,
    applied_twice.check_applied_twice,
    appliers.check_git_ignored_files,
    groups.check_spelling,
    check_build_errors,
)
"""The rules that check each object as it would be applied, after kustomize or Helm has built it."""
FILE_RULES: tuple[Rule, ...] = (
    plaintext.check_plaintext_secrets,
    appliers.check_external_sources,
    unlisted.check_unlisted_manifests,
    uncovered.check_cluster_names,
)
"""The rules that check each file as it is written, whether or not anything applies it."""
CHANGE_RULES = (
    immutable_templates.check_template_edits,
    fixed.check_immutable_fields,
    rejected.check_admission,
    rejected.check_endless_rollout,
    parallel.check_parallel_rollouts,
    pruned.check_pruned_pools,
    teardown.check_teardowns,
    hosts.check_host_changes,
    host_templates.check_node_reuse,
    version_steps.check_version_steps,
    safeguards.check_dropped_safeguards,
)
"""The rules that compare the tree with an earlier commit."""

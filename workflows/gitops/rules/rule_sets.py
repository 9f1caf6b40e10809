"""The rules that `verify` and `plan` run, grouped by what they read: objects, files or changes."""

from collections.abc import Callable, Iterator

from workflows.gitops.findings import VerifyFinding
from workflows.gitops.rules import (
    appliers,
    argo,
    config_file,
    dangling_references,
    decryption,
    gate,
    health_checks,
    host_templates,
    hosts,
    parallel,
    plaintext,
    pools,
    provider_releases,
    pruned,
    rejected,
    run_settings,
    spelling,
    successors,
    sync_order,
    synced_gate,
    teardown,
)
from workflows.gitops.tree import Tree

Rule = Callable[[Tree], Iterator[VerifyFinding]]


def check_build_errors(tree: Tree) -> Iterator[VerifyFinding]:
    """Yield the repository's kustomize build errors and YAML parse errors.

    It is called once for the deployed manifests, and again for the undeployed ones if there are any. Parse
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
    provider_releases.check_known_releases,
    provider_releases.check_served_versions,
    sync_order.check_apply_order,
    sync_order.check_sync_deadlock,
    health_checks.check_startup_timeouts,
    successors.check_successors,
    dangling_references.check_references,
    host_templates.check_server_refs,
    run_settings.check_kept_disks,
    run_settings.check_windows,
    argo.check_mutex,
    argo.check_worker_triggers,
    decryption.check_decryption,
    appliers.check_forced_namespaces,
    appliers.check_cluster_classes,
    appliers.check_applied_twice,
    appliers.check_git_ignored_files,
    spelling.check_spelling,
    spelling.check_api_versions,
    check_build_errors,
)
"""The rules that check each object as it would be applied, after kustomize or Helm has built it."""
FILE_RULES: tuple[Rule, ...] = (
    plaintext.check_plaintext_secrets,
    appliers.check_external_sources,
    appliers.check_unlisted_manifests,
    config_file.check_cluster_names,
    config_file.check_config_loads,
    config_file.check_gate_is_applied,
    synced_gate.check_gate_is_synced,
)
"""The rules that check each file as it is written, whether or not anything applies it."""
CHANGE_RULES = (
    rejected.check_template_edits,
    rejected.check_immutable_fields,
    rejected.check_admission,
    rejected.check_endless_rollout,
    parallel.check_parallel_rollouts,
    pruned.check_pruned_pools,
    teardown.check_teardowns,
    hosts.check_host_changes,
    host_templates.check_node_reuse,
    successors.check_version_steps,
    config_file.check_dropped_safeguards,
)
"""The rules that compare the tree with an earlier commit."""

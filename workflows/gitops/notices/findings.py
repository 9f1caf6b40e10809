"""Collect the findings about the repository after a git range, and mark those that the range causes or needs.

A repository may have many old problems. `verify` lists them all, but the plan of a pull request should not. A finding
is *relevant* if the range introduces it, or if it stands in the way of a rollout that the range starts.

`collect_findings` gets the `ChangeTracer`, which has the trees at both ends of the range, the objects that differ, and
the changes of unknown effect (doubts). A finding is relevant if one of its sources says so:

1. The doubts.
2. Problems of the repository as a whole (`_tree_candidates`).
3. Findings of the rules that compare both commits (`_change_candidates`).
4. Findings about the pools that roll out (`verify_rollouts`).
5. Any other finding that the earlier commit did not have (`find_new_findings`).
6. Every finding of every rule, none of which is relevant for that alone.
"""

import os
from collections.abc import Hashable, Iterator
from dataclasses import replace

from guards.shared.groups import group_pairs
from workflows.gitops.accounting.accounts import ChangeTracer
from workflows.gitops.accounting.fields import has_same_content, locate_first_edit
from workflows.gitops.accounting.warnings import doubts_to_warnings
from workflows.gitops.appliers.model import Applier
from workflows.gitops.changes.model import ChangesByCluster
from workflows.gitops.changes.new_gates import check_gate_comes_first
from workflows.gitops.findings import Severity, VerifyFinding
from workflows.gitops.notices.caused import FindingsByRule, find_new_findings, fingerprint
from workflows.gitops.notices.missing_templates import MissingTemplate
from workflows.gitops.notices.no_effect import find_ineffective_edits
from workflows.gitops.notices.relevance import classify_build_problems
from workflows.gitops.notices.rolling import CandidateFinding, verify_rollouts
from workflows.gitops.notices.unrelated import lower_unrelated_errors
from workflows.gitops.repository.config_files import CONFIG_FILE
from workflows.gitops.rules import (
    appliers,
    config_file,
    exported,
    gate,
    provider_releases,
    pruned,
    spelling,
    synced_gate,
)
from workflows.gitops.rules.rule_sets import CHANGE_RULES, check_build_errors
from workflows.gitops.tree import Tree


def collect_findings(
    tracer: ChangeTracer, base_revision: str, findings_by_rule: FindingsByRule, missing_templates: list[MissingTemplate]
) -> list[CandidateFinding]:
    """Return each finding once. `findings_by_rule` has those of the rules that read only the later commit."""
    after = tracer.machine_changes.after
    before = tracer.machine_changes.before
    rollouts = tracer.machine_changes.rollouts_by_cluster
    tree_candidates = list(_tree_candidates(tracer, base_revision, findings_by_rule))
    _settle_unexported_edits(tracer, tree_candidates)
    candidates = [*_doubt_candidates(tracer, base_revision, tree_candidates), *tree_candidates]

    rule_candidates = list(verify_rollouts(after, rollouts))
    if tracer.git_range.changed_files:
        candidates += _change_candidates(after, before, base_revision, rollouts, missing_templates)
        # `classify_build_problems` has decided which build errors prevent the range.
        build_findings = set(findings_by_rule[check_build_errors])
        for finding in find_new_findings(findings_by_rule, after, before):
            rule_candidates.append(CandidateFinding(finding, is_relevant=True, is_tolerated=finding in build_findings))
    for findings in findings_by_rule.values():
        rule_candidates += [CandidateFinding(finding, is_relevant=False) for finding in findings]
    candidates += _drop_template_duplicates(rule_candidates, missing_templates)

    needed = {each.finding for each in tree_candidates if each.is_relevant}
    needed.update(findings_by_rule[config_file.check_config_loads])
    return list(lower_unrelated_errors(_merge(candidates), needed, after, before))


def _merge(candidates: list[CandidateFinding]) -> list[CandidateFinding]:
    """Return each finding once, at the worst of its levels. A base has the same one in each overlay that uses it."""
    merged = []
    relevant_first = sorted(candidates, key=lambda candidate: not candidate.is_relevant)
    for same in group_pairs((_finding_key(each.finding), each) for each in relevant_first).values():
        errors = [each for each in same if each.finding.severity is Severity.ERROR]
        prevents_range = any(each.is_relevant and not each.is_tolerated for each in errors)
        merged.append(CandidateFinding((errors or same)[0].finding, same[0].is_relevant, not prevents_range))
    return merged


def _settle_unexported_edits(tracer: ChangeTracer, tree_candidates: list[CandidateFinding]) -> None:
    """Drop the doubt about a config file that the rule `export` has compared with its stale manifests.

    The effect of its edit is then known: the range does not apply it, and the finding says what an export would do.
    """
    paths = {each.finding.place.path for each in tree_candidates if each.finding.rule == exported.RULE}
    tracer.doubts = [
        doubt
        for doubt in tracer.doubts
        if not (doubt.subject_name in paths and doubt.finding and doubt.finding.rule == "unread")
    ]


def _doubt_candidates(
    tracer: ChangeTracer, base_revision: str, tree_candidates: list[CandidateFinding]
) -> Iterator[CandidateFinding]:
    """Yield a warning for each doubt, unless a finding gives its cause. The rule `unread` only repeats a doubt."""
    places = {each.finding.place for each in tree_candidates if each.is_relevant and each.finding.rule != "unread"}
    doubts = [each for each in tracer.doubts if each.location not in places]
    for finding in (*doubts_to_warnings(doubts, base_revision), *tracer.findings):
        yield CandidateFinding(finding, is_relevant=True)


def _drop_template_duplicates(
    candidates: list[CandidateFinding], templates: list[MissingTemplate]
) -> Iterator[CandidateFinding]:
    """Leave out the broken references to these missing templates, which have more detailed findings of their own."""
    reported = {(template.finding.place, template.reference.kind) for template in templates}
    for candidate in candidates:
        finding = candidate.finding
        if finding.rule == "reference" and (finding.place, finding.missing_kind) in reported:
            continue
        yield candidate


def _tree_candidates(
    tracer: ChangeTracer, base_revision: str, findings_by_rule: FindingsByRule
) -> Iterator[CandidateFinding]:
    """Yield the problems of the repository as a whole, such as broken builds and pools without a gate."""
    after = tracer.machine_changes.after
    before = tracer.machine_changes.before
    rollouts = tracer.machine_changes.rollouts_by_cluster
    yield from classify_build_problems(tracer, after, before, _rolling_appliers(after, rollouts))

    changed_objects = {str(difference.latest_object) for difference in tracer.differences}
    for rule in (appliers.check_unlisted_manifests, spelling.check_spelling):
        for finding in findings_by_rule[rule]:
            yield CandidateFinding(finding, is_relevant=finding.subject in changed_objects)

    # If the config file misspells a cluster's name, that cluster has no gate, and any rollout may be the one affected.
    # So may any rollout be affected by a release of its provider that is not known.
    for rule in (config_file.check_cluster_names, provider_releases.check_known_releases):
        for finding in findings_by_rule[rule]:
            yield CandidateFinding(finding, is_relevant=bool(rollouts) or finding.subject in changed_objects)

    # A pool that the gate misses is always shown. If it were shown only once it changes, that could be too late.
    for rule in (gate.check_gate_coverage, synced_gate.check_gate_is_synced):
        for finding in findings_by_rule[rule]:
            yield CandidateFinding(finding, is_relevant=True)

    # So is a stale export, but it prevents only the range that causes it.
    if stale := list(exported.check_exports(after, before if base_revision else None)):
        old = exported.check_exports(before, None) if tracer.git_range.changed_files else stale
        old_fingerprints = set(map(fingerprint, old))
        for finding in stale:
            is_old = fingerprint(finding) in old_fingerprints
            yield CandidateFinding(_at_first_edit(finding, after, before), is_relevant=True, is_tolerated=is_old)


def _at_first_edit(finding: VerifyFinding, after: Tree, before: Tree) -> VerifyFinding:
    """Move a finding about a config file as a whole to the first line that the range has edited."""
    path = finding.place.path
    if os.path.basename(path) != CONFIG_FILE:
        return finding
    new, old = (tree.document_cache.read_documents(path) for tree in (after, before))
    if new and old and finding.place == new[0].place and not has_same_content(new[0], old[0]):
        return replace(finding, place=locate_first_edit(new[0], old[0]))
    return finding


def _rolling_appliers(tree: Tree, rollouts: ChangesByCluster) -> set[Applier]:
    """Return the appliers of the pools that roll out, and of their Clusters."""
    # Two destinations may use the same names.
    names = set()
    for cluster_key, changes in rollouts.items():
        names.add((cluster_key.destination, cluster_key.cluster_name))
        names.update((cluster_key.destination, change.pool.name) for change in changes)

    rolling_appliers = set()
    for applier, manifest in tree.checked_objects:
        if pruned.has_machines(manifest) and (applier.destination_cluster_id, manifest.name) in names:
            rolling_appliers.add(applier)
    return rolling_appliers


def _change_candidates(
    after: Tree, before: Tree, base_revision: str, rollouts: ChangesByCluster, missing_templates: list[MissingTemplate]
) -> Iterator[CandidateFinding]:
    """Yield the findings that come from comparing the two commits."""
    for rule in (*CHANGE_RULES, check_gate_comes_first):
        for finding in rule(after, before, base_revision):
            # The plan lists a pruned pool among its removals.
            yield CandidateFinding(finding, is_relevant=rule is not pruned.check_pruned_pools)
    for template in missing_templates:
        is_relevant = template.is_new or _is_needed(template, rollouts)
        yield CandidateFinding(template.finding, is_relevant)
    for finding in find_ineffective_edits(after, before, rollouts):
        yield CandidateFinding(finding, is_relevant=True)


def _is_needed(template: MissingTemplate, rollouts: ChangesByCluster) -> bool:
    """Return whether the rollout needs the template. A pool that keeps its machines needs none."""
    referrer = template.reference.referrer
    if not referrer.is_pool:
        return True
    return any(change.pool.name == referrer.name for change in rollouts.get(template.cluster_key, ()))


def _finding_key(finding: VerifyFinding) -> Hashable:
    return finding.rule, finding.place, finding.subject, finding.description

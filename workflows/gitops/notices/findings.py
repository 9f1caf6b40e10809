"""Collect the findings about a git range, and keep those that it causes or needs.

A repository may have many old problems, and the plan of a pull request should not list them all. A finding is shown if
the range introduces it, or if it stands in the way of a rollout that the range starts. The others are only counted. A
`CandidateFinding` is a finding together with that decision.

`collect_findings` gets the `ChangeTracer`, which has the trees at both ends of the range, the objects that differ, and
the changes of unknown effect (doubts). It gathers candidates in this order:

1. Problems of the repository as a whole (`_tree_candidates`).
2. Findings of the rules that compare both commits (`_change_candidates`).
3. Findings about the pools that roll out (`verify_rollouts`).
4. Any other finding that the earlier commit did not have (`_new_candidates`).
"""

from collections.abc import Hashable, Iterator, Mapping, Sequence
from dataclasses import replace

from workflows.gitops.accounting.accounts import ChangeTracer
from workflows.gitops.accounting.warnings import doubts_to_warnings
from workflows.gitops.appliers.model import Applier
from workflows.gitops.changes.model import ClusterKey, PoolChange
from workflows.gitops.changes.new_gates import check_gate_comes_first
from workflows.gitops.findings import Severity, VerifyFinding
from workflows.gitops.notices.caused import find_new_findings, fingerprint
from workflows.gitops.notices.missing_templates import MissingTemplate
from workflows.gitops.notices.no_effect import find_ineffective_edits
from workflows.gitops.notices.relevance import classify_build_problems
from workflows.gitops.notices.rolling import CandidateFinding, verify_rollouts
from workflows.gitops.rules import appliers, config_file, gate, provider_releases, pruned, spelling, synced_gate
from workflows.gitops.rules.rule_sets import CHANGE_RULES, check_build_errors
from workflows.gitops.tree import Tree

ChangesByCluster = Mapping[ClusterKey, Sequence[PoolChange]]


def collect_findings(
    tracer: ChangeTracer, base_revision: str, rollouts: ChangesByCluster, missing_templates: list[MissingTemplate]
) -> tuple[list[VerifyFinding], int]:
    """Return the findings that concern the range, and the number of findings that are left out.

    `rollouts` has the pools whose machines the range replaces. `base_revision` is the start of the range.
    """
    after = tracer.machine_changes.after
    before = tracer.machine_changes.before
    tree_candidates = list(_tree_candidates(tracer, rollouts))
    change_candidates = _change_candidates(after, before, base_revision, rollouts, missing_templates)
    candidates = [*tree_candidates, *change_candidates]

    verify_candidates = list(verify_rollouts(after, rollouts))
    verify_candidates += _new_candidates(after, before, candidates + verify_candidates)
    candidates += _drop_template_duplicates(verify_candidates, missing_templates)

    # A doubt needs no warning if a finding at its place gives the cause. The rule `unread` only repeats the doubt.
    explained_places = {finding.place for finding in _relevant_findings(tree_candidates) if finding.rule != "unread"}
    doubts = [doubt for doubt in tracer.doubts if doubt.location not in explained_places]
    shown = list(doubts_to_warnings(doubts, base_revision))
    shown += tracer.findings
    shown += _relevant_findings(candidates)

    candidate_keys = {_finding_key(candidate.finding) for candidate in candidates}
    shown_keys = {_finding_key(finding) for finding in shown}
    return shown, len(candidate_keys - shown_keys)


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


def _tree_candidates(tracer: ChangeTracer, rollouts: ChangesByCluster) -> Iterator[CandidateFinding]:
    """Yield the problems of the repository as a whole, such as broken builds and pools without a gate."""
    after = tracer.machine_changes.after
    before = tracer.machine_changes.before
    yield from classify_build_problems(tracer, after, before, _rolling_appliers(after, rollouts))

    changed_objects = {str(difference.latest_object) for difference in tracer.differences}
    for finding in appliers.check_unlisted_manifests(after):
        if finding.subject in changed_objects:
            yield CandidateFinding(finding, is_relevant=True)
    for finding in spelling.check_spelling(after):
        yield CandidateFinding(finding, is_relevant=finding.subject in changed_objects)

    # If the config file misspells a cluster's name, that cluster has no gate, and any rollout may be the one affected.
    # So may any rollout be affected by a release of its provider that is not known.
    for finding in (*config_file.check_cluster_names(after), *provider_releases.check_known_releases(after)):
        yield CandidateFinding(finding, is_relevant=bool(rollouts) or finding.subject in changed_objects)

    # A pool that the gate misses is always shown. If it were shown only once it changes, that could be too late.
    for finding in (*gate.check_gate_coverage(after), *synced_gate.check_gate_is_synced(after)):
        yield CandidateFinding(finding, is_relevant=True)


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
        if rule is pruned.check_pruned_pools:
            continue  # the plan already lists pruned pools among its removals
        for finding in rule(after, before, base_revision):
            yield CandidateFinding(finding, is_relevant=True)
    for template in missing_templates:
        is_relevant = template.is_new or _is_needed(template, rollouts)
        yield CandidateFinding(template.finding, is_relevant)
    for finding in find_ineffective_edits(after, before, rollouts):
        yield CandidateFinding(finding, is_relevant=True)


def _new_candidates(after: Tree, before: Tree, candidates: list[CandidateFinding]) -> Iterator[CandidateFinding]:
    """Yield the new findings that are not shown already."""
    shown = {_finding_key(finding) for finding in _relevant_findings(candidates)}
    build_findings = set(check_build_errors(after))
    for finding in find_new_findings(after, before):
        if _finding_key(finding) in shown:
            continue
        if finding in build_findings:
            # `classify_build_problems` has already kept the build errors that can affect a machine. This one cannot.
            yield CandidateFinding(replace(finding, severity=Severity.WARNING), is_relevant=True)
        else:
            yield CandidateFinding(finding, is_relevant=True)


def _is_needed(template: MissingTemplate, rollouts: ChangesByCluster) -> bool:
    """Return whether the rollout needs the template. A pool that keeps its machines needs none."""
    referrer = template.reference.referrer
    if not referrer.is_pool:
        return True
    return any(change.pool.name == referrer.name for change in rollouts.get(template.cluster_key, ()))


def _relevant_findings(candidates: list[CandidateFinding]) -> list[VerifyFinding]:
    return [candidate.finding for candidate in candidates if candidate.is_relevant]


def _finding_key(finding: VerifyFinding) -> Hashable:
    return fingerprint(finding), finding.place

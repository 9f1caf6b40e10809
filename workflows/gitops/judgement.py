"""Judge a commit. `verify` and `plan --git` print the findings of `judge_commit`, and have no rule of their own.

`verify` prints every error and warning. `plan` prints those that the commit causes or needs, and may lower an error
to a warning, but never the reverse. So `verify` fails wherever the plan is not feasible.

`judge_commit` compares what is deployed at both ends of a range, in four steps:

1. Find the machines that are replaced or deleted.
2. Check whether the gate holds their pools.
3. Trace every changed file, so that a change whose effect is unknown (a `Doubt`) never passes for harmless.
4. Apply the rules, and decide which of their findings the range causes or needs.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import partial

from guards.judge.findings import RuleFinding
from guards.kube.errors import Malformed
from guards.shared.located import SourceLocation
from workflows.gitops.accounting.accounts import ChangeTracer
from workflows.gitops.accounting.machines import MachineChanges
from workflows.gitops.accounting.model import Doubt, GitRange
from workflows.gitops.appliers.pruning import PruneOutcome
from workflows.gitops.changes.enforced import (
    find_gaps_by_cluster,
    find_gated_clusters,
    late_gate_notices,
    read_list_parameter,
)
from workflows.gitops.changes.model import ChangesByCluster
from workflows.gitops.changes.removals import find_pool_reductions
from workflows.gitops.changes.replacements import find_replaced_pools
from workflows.gitops.clusters.pairs import ClusterKey
from workflows.gitops.findings import Severity, VerifyFinding, make_error
from workflows.gitops.notices import objections
from workflows.gitops.notices.caused import apply_rule, scratch_copy
from workflows.gitops.notices.findings import collect_findings
from workflows.gitops.notices.gate_changes import report_gate_changes, report_new_exemptions
from workflows.gitops.notices.missing_templates import MissingTemplate, find_missing_templates
from workflows.gitops.notices.rolling import CandidateFinding
from workflows.gitops.repository.config_files import redirect_to_config_file
from workflows.gitops.rules import hosts, pools
from workflows.gitops.rules.rule_sets import CHANGE_RULES, FILE_RULES, OBJECT_RULES, Rule
from workflows.gitops.tree import Tree
from workflows.holding.evidence import GateGap

NOT_APPLIED_SUFFIX = "; nothing in this tree applies it"


@dataclass(frozen=True, slots=True)
class GateCoverage:
    """How the gate covers each cluster that the range affects. A gap is a pool that the gate does not hold."""

    gaps_after: dict[ClusterKey, list[GateGap]]
    gaps_before: dict[ClusterKey, list[GateGap]]
    all_gaps: dict[ClusterKey, list[GateGap]]
    """The gaps at either end of the range. Both count, because the gate and the pools may be applied in any order."""
    gated_clusters: objections.PoolNamesByCluster
    """The clusters that are gated at both ends, each with its `workerOrder`."""
    exempt_pools: objections.PoolNamesByCluster


@dataclass(frozen=True, slots=True)
class Judgement:
    """The findings about a commit, and the facts on which they rest."""

    findings: tuple[CandidateFinding, ...]
    tracer: ChangeTracer  # has the changes of machines, and the doubts
    coverage: GateCoverage
    missing_templates: list[MissingTemplate]
    skipped_checks: list[RuleFinding]  # what the rules could not check in the whole tree, for lack of an input


def judge_commit(trees: GitRange, base_revision: str) -> Judgement:
    """Judge the repository after a range, and its changes. `base_revision` is empty if there is no earlier commit."""
    after = trees.after.with_checked_appliers(reached=True)
    before = trees.before.with_checked_appliers(reached=True)

    changes = MachineChanges(after, before, rollouts_by_cluster={}, reductions_by_cluster={}, host_losses=[])
    effects: list[VerifyFinding] = []
    if trees.changed_files:
        replaced_pools, effects = _find_rollouts(after, before)
        changes = MachineChanges(
            after,
            before,
            rollouts_by_cluster=replaced_pools,
            reductions_by_cluster=find_pool_reductions(after, before),
            host_losses=hosts.find_host_losses(after, before),
        )
    rollouts = changes.rollouts_by_cluster
    coverage = _read_gate_coverage(after, before, clusters={*rollouts, *changes.reductions_by_cluster})

    tracer = ChangeTracer(trees, changes)
    missing_templates: list[MissingTemplate] = []
    if trees.changed_files:
        _trace_changed_files(tracer, base_revision)
        missing_templates += find_missing_templates(after, before, rollouts)
        effects += _judge_effects(tracer, coverage)  # this adds doubts, so it comes before the findings are collected

    whole_tree = scratch_copy(after)  # `after` keeps only the skipped checks of the pools that roll out
    findings_by_rule = {rule: apply_rule(rule, whole_tree) for rule in (*OBJECT_RULES, *FILE_RULES)}
    candidates = collect_findings(tracer, base_revision, findings_by_rule, missing_templates)
    candidates = list(
        objections.with_tolerated_errors(candidates, rollouts, coverage.gated_clusters, coverage.exempt_pools)
    )
    candidates = _with_effects(candidates, effects)
    candidates += _judge_undeployed(whole_tree, before if trees.changed_files else None, base_revision, candidates)

    findings = redirect_to_config_file([each.finding for each in candidates], after.document_cache)
    return Judgement(
        findings=tuple(each._replace(finding=finding) for each, finding in zip(candidates, findings, strict=True)),
        tracer=tracer,
        coverage=coverage,
        missing_templates=missing_templates,
        skipped_checks=whole_tree.skipped_check_findings,
    )


def _find_rollouts(after: Tree, before: Tree) -> tuple[ChangesByCluster, list[VerifyFinding]]:
    """Return the pools whose machines are replaced, or else the errors about a changed pool that cannot be read."""
    try:
        return find_replaced_pools(after, before), []
    except Malformed as error:
        errors = [
            each for each in pools.check_pools(after) if each.rule == "malformed" and each.severity is Severity.ERROR
        ]
        return {}, errors or [make_error("malformed", after.folder, SourceLocation(after.folder, 1), str(error))]


def _read_gate_coverage(after: Tree, before: Tree, clusters: set[ClusterKey]) -> GateCoverage:
    gaps_after = find_gaps_by_cluster(after, clusters)
    gaps_before = find_gaps_by_cluster(before, clusters)
    all_gaps = {cluster: gaps_after[cluster] + gaps_before[cluster] for cluster in gaps_after}
    return GateCoverage(
        gaps_after=gaps_after,
        gaps_before=gaps_before,
        all_gaps=all_gaps,
        gated_clusters=find_gated_clusters(after, before, all_gaps) if clusters else {},
        exempt_pools={cluster: read_list_parameter(after, cluster, "exempt") for cluster in clusters},
    )


def _trace_changed_files(tracer: ChangeTracer, base_revision: str) -> None:
    """Follow each changed file to the objects that it changes, and add a doubt for the hosts that may be lost."""
    tracer.trace_changes()
    for loss in tracer.machine_changes.host_losses:
        if loss.prune_outcome is not PruneOutcome.KEPT:
            finding = hosts.report_host_loss(loss, base_revision)
            # The tree does not show which machines these hosts have.
            doubt = Doubt(
                subject_name=finding.subject,
                location=finding.place,
                message=finding.description,
                changed_files=frozenset(),
                is_always_reported=True,
                finding=finding,
            )
            tracer.add_doubt(doubt, loss.hosts)


def _judge_effects(tracer: ChangeTracer, coverage: GateCoverage) -> Iterator[VerifyFinding]:
    """Yield the findings about deleted machines, upgrades and changes of the gate."""
    changes = tracer.machine_changes
    after, before = changes.after, changes.before
    yield from objections.removal_notices(
        after, before, changes.reductions_by_cluster, gaps=coverage.all_gaps, exempt=coverage.exempt_pools
    )
    for cluster, pool_changes in changes.rollouts_by_cluster.items():
        yield from objections.version_upgrade_notices(after, pool_changes, gated=cluster in coverage.gated_clusters)
        yield from late_gate_notices(after, coverage.gaps_after[cluster], coverage.gaps_before[cluster], pool_changes)
    yield from report_gate_changes(after, before, tracer)
    yield from report_new_exemptions(after, before)


def _with_effects(candidates: list[CandidateFinding], effects: list[VerifyFinding]) -> list[CandidateFinding]:
    """Add the effects, except an error that a rule reports at the same line, such as too small a control plane."""
    shown = filter(None, (each.for_range for each in candidates))
    errors = {(finding.rule, finding.place) for finding in shown if finding.severity is Severity.ERROR}
    new = [each for each in effects if each.severity is not Severity.ERROR or (each.rule, each.place) not in errors]
    others = [each for each in candidates if each.finding not in new]
    return [*others, *(CandidateFinding(each, is_relevant=True) for each in new)]


def _judge_undeployed(
    after: Tree, before: Tree | None, base_revision: str, known: list[CandidateFinding]
) -> list[CandidateFinding]:
    """Return warnings about what neither Argo CD nor Flux applies. It may be a sample, or be applied from elsewhere."""
    undeployed = after.with_checked_appliers(reached=False)
    rules: list[Rule] = list(OBJECT_RULES)
    if before:
        whole_base = replace(before, checked_appliers=before.appliers)
        rules += [partial(rule, before=whole_base, since=base_revision) for rule in CHANGE_RULES]

    seen = {replace(each.finding, severity=Severity.WARNING) for each in known}
    warnings = []
    for finding in dict.fromkeys(finding for rule in rules for finding in rule(undeployed)):
        warning = replace(finding, severity=Severity.WARNING)
        if warning not in seen:
            suffix = NOT_APPLIED_SUFFIX if finding.severity is Severity.ERROR else ""
            warnings.append(replace(warning, description=finding.description + suffix))
    return [CandidateFinding(warning, is_relevant=False) for warning in warnings]

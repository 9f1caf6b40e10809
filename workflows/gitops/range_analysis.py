"""Analyze a git range offline, for `plan --git`.

Given a range such as `origin/main..`, `analyze_git_range` loads both ends from git. `analyze_range` has `judgement`
judge them, and returns what the plan shows: the machines that go, and the findings that the range causes or needs.
The `plan` command imports only the names in `__all__`.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import cast

from guards.core.gate.machines.accounting import gate_of
from guards.core.model import Pool, Snapshot
from guards.core.verdict import Finding, Level, sort_by_severity
from guards.core.wording.phrases import format_count, join_truncated
from guards.judge.findings import summarize_unchecked
from guards.kube.access import CLUSTER
from guards.shared.canary import pool_key
from guards.shared.groups import group_pairs
from guards.shared.messages.remedies import Remedy, Risk
from guards.shared.messages.rules import RuleId
from workflows.gitops.accounting.accounts import ChangeTracer
from workflows.gitops.accounting.model import Doubt, FileClassification, GitRange
from workflows.gitops.appliers.pruning import PruneOutcome
from workflows.gitops.changes.enforced import (
    read_run_parameters,
)
from workflows.gitops.changes.model import ANY_CLUSTER, ChangesByCluster, PoolChange, PoolGrowth, PoolReduction
from workflows.gitops.changes.removals import find_pool_growths
from workflows.gitops.clusters.pairs import ClusterKey
from workflows.gitops.clusters.topology import TOPOLOGY_PATH
from workflows.gitops.findings import Severity, VerifyFinding
from workflows.gitops.git_range import base_revision_of, find_uncommitted_manifests, leads_backwards, open_git_range
from workflows.gitops.inputs import may_have_unread_manifests
from workflows.gitops.judgement import Judgement, judge_commit
from workflows.gitops.notices import protection
from workflows.gitops.notices.deleted_pools import emptied_pool_notices
from workflows.gitops.notices.gate_changes import new_exemption_notices
from workflows.gitops.notices.missing_templates import MissingTemplate
from workflows.gitops.notices.objections import delayed_worker_notice
from workflows.gitops.objects import Object
from workflows.gitops.repository import settings
from workflows.gitops.repository.git import CommitUnavailable
from workflows.gitops.repository.settings import BadSettings
from workflows.gitops.rules import hosts
from workflows.gitops.rules.appliers import UNSUPPORTED_APPLIER_KINDS
from workflows.gitops.rules.pruned import has_machines
from workflows.gitops.rules.run_settings import longest_window, window_overhead
from workflows.gitops.tree import Tree
from workflows.holding.evidence import GateGap
from workflows.terminal import shell

__all__ = [
    "ANY_CLUSTER",
    "BadSettings",
    "ClusterKey",
    "CommitUnavailable",
    "NoPoolsError",
    "PoolChange",
    "PoolGrowth",
    "PoolReduction",
    "RangeAnalysis",
    "analyze_git_range",
    "delayed_worker_notice",
    "emptied_pool_notices",
    "longest_window",
    "new_exemption_notices",
    "notice_from_verify_finding",
    "window_overhead",
    "with_live_protection_notices",
]

_MAX_LISTED_OBJECTS = 4


@dataclass(frozen=True, slots=True)
class RangeAnalysis:
    """What a git range does to machines, as far as its files show."""

    revision_range: str  # as the user typed it, such as `origin/main..`
    rollouts_by_cluster: ChangesByCluster  # the pools whose machines the commits replace
    notices: tuple[Finding, ...]  # the problems found in the files, most severe first
    worker_order_by_gated_cluster: dict[ClusterKey, tuple[str, ...]] = field(default_factory=dict)
    """The affected clusters that are gated, each with its order of worker pools (`workerOrder`)."""
    reductions_by_cluster: dict[ClusterKey, list[PoolReduction]] = field(default_factory=dict)
    """The pools that the commits scale down, delete or drop from the applied manifests, by cluster."""
    growths_by_cluster: dict[ClusterKey, list[PoolGrowth]] = field(default_factory=dict)
    """The pools that the commits scale up or add, by cluster."""
    unevaluated_by_cluster: dict[ClusterKey, list[str]] = field(default_factory=dict)
    """For each cluster, the changes that may replace machines but that `plan` could not evaluate.

    Changes that belong to no particular cluster are stored under the special key `ANY_CLUSTER`.
    """
    exempt_pools_by_cluster: dict[ClusterKey, tuple[str, ...]] = field(default_factory=dict)
    """The pools that are exempt from the gate, as `control-plane` or `workers/NAME`, by cluster."""
    unchecked_templates: dict[ClusterKey, list[str]] = field(default_factory=dict)
    """The templates that the commits newly reference, and that may exist only outside the repository, by cluster."""
    parameters_by_cluster: dict[ClusterKey, Mapping[str, str]] = field(default_factory=dict)
    """The run parameters of each cluster that the commits would roll out.

    A cluster's parameters are empty if the repository does not deploy this tool's WorkflowTemplate.
    """
    not_checked_messages: tuple[str, ...] = ()
    """What the rules could not check from the files, such as patches without talosctl."""
    file_classifications: tuple[FileClassification, ...] = ()
    deleted_host_names: tuple[str, ...] = ()  # the hosts that the commits remove or power off
    gate_gaps_by_cluster: dict[ClusterKey, list[GateGap]] = field(default_factory=dict)
    """The pools that the gate does not hold before or after the commits, for each affected cluster."""
    application_chart_names: tuple[str, ...] = ()
    """The changed charts that were not rendered, and are assumed to concern no machine."""

    def is_pool_exempt(self, cluster_key: ClusterKey, pool: Pool | PoolReduction) -> bool:
        return pool_key(pool.scope, pool.name) in self.exempt_pools_by_cluster.get(cluster_key, ())


class NoPoolsError(Exception):
    """`plan --git` found no control plane or MachineDeployment in the repository, so it has nothing to compare."""


def analyze_git_range(
    folder: str, revision_range: str, helm: str | None = None, unrelated: tuple[str, ...] = ()
) -> RangeAnalysis:
    """Compare the manifests at the two ends of `revision_range`, and return the predicted effect on machines.

    `helm` is the Helm executable, if charts are to be rendered. `unrelated` are paths that never concern machines.
    Raises CommitUnavailable, NoPoolsError, BadSettings or YamlLimitExceeded.
    """
    with open_git_range(folder, revision_range, helm, unrelated) as trees:
        if not (_may_have_machines(trees.after) or _may_have_machines(trees.before)):
            raise NoPoolsError("no control plane or MachineDeployment is applied from this folder")
        analysis = analyze_range(trees, revision_range)
    if not trees.changed_files and leads_backwards(folder, revision_range):
        analysis = _with_rollback_doubt(analysis)

    uncommitted_paths = find_uncommitted_manifests(folder, revision_range, trees.after)
    if not uncommitted_paths:
        return analysis

    command = f"capi-rollout plan --git {shell.quote_word(base_revision_of(revision_range))}"
    note = f"not included: the uncommitted changes to {join_truncated(uncommitted_paths)}. Next: {command}"
    return replace(analysis, not_checked_messages=(*analysis.not_checked_messages, note))


def _with_rollback_doubt(analysis: RangeAnalysis) -> RangeAnalysis:
    """Keep a reset to an earlier commit, which can replace every machine, from passing for an empty branch."""
    start = base_revision_of(analysis.revision_range)
    note = (
        f"not compared: the range ends at an ancestor of {start}. To preview a rollback, undo the commits with "
        f"git revert on a branch from {start}. Next: capi-rollout plan --git {shell.quote_word(f'{start}..')}"
    )
    return replace(
        analysis,
        unevaluated_by_cluster={ANY_CLUSTER: [f"the later commits of {start}"]},
        not_checked_messages=(*analysis.not_checked_messages, note),
    )


def _may_have_machines(tree: Tree) -> bool:
    """Return whether the tree deploys a pool or a host, or anything that was not rendered and may contain one."""
    for applier in tree.appliers:
        if not applier.is_deployed:
            continue
        for manifest in applier.objects:
            is_unsupported_applier = (manifest.group, manifest.kind) in UNSUPPORTED_APPLIER_KINDS
            if _defines_pools(manifest) or manifest.is_host or is_unsupported_applier:
                return True
        if may_have_unread_manifests(applier):
            return True
    return False


def _defines_pools(manifest: Object) -> bool:
    """Return whether the object defines pools. A Cluster does so only if it has a `spec.topology`."""
    if not has_machines(manifest):
        return False
    if manifest.is_kind(CLUSTER):
        return bool(manifest.root.at(*TOPOLOGY_PATH))
    return True


def analyze_range(trees: GitRange, revision_range: str) -> RangeAnalysis:
    """Predict what the range does to machines from its two loaded trees. `revision_range` is the range as typed."""
    judgement = judge_commit(trees, base_revision_of(revision_range))
    tracer, coverage = judgement.tracer, judgement.coverage
    changes = tracer.machine_changes
    after, before, rollouts = changes.after, changes.before, changes.rollouts_by_cluster
    unrelated_finding_count = sum(not each.is_relevant for each in judgement.findings)

    return RangeAnalysis(
        revision_range=revision_range,
        rollouts_by_cluster=rollouts,
        notices=sort_by_severity(_notices_of(list(_findings_of_range(judgement)))),
        worker_order_by_gated_cluster=coverage.gated_clusters,
        reductions_by_cluster=changes.reductions_by_cluster,
        growths_by_cluster=find_pool_growths(after, before),
        unevaluated_by_cluster=_doubt_names_by_cluster(tracer.doubts),
        exempt_pools_by_cluster=coverage.exempt_pools,
        unchecked_templates=_unchecked_templates_by_cluster(judgement.missing_templates),
        parameters_by_cluster={cluster: read_run_parameters(after, cluster) for cluster in rollouts},
        not_checked_messages=(
            # Those with a summary can never be checked offline, which the manual says.
            *summarize_unchecked(each for each in after.skipped_check_findings if not each.unchecked_summary),
            *_follow_up_notes(unrelated_finding_count, tracer, revision_range),
        ),
        gate_gaps_by_cluster=coverage.all_gaps,
        application_chart_names=tuple(map(shell.escape_non_utf8, sorted(tracer.files_by_application_chart))),
        file_classifications=tuple(tracer.classify_files()),
        deleted_host_names=_deleted_host_names(changes.host_losses),
    )


def _findings_of_range(judgement: Judgement) -> Iterable[VerifyFinding]:
    """Return the findings that the range causes or needs. Those that differ only in their place count as one."""
    distinct: dict[tuple[str, str, str], VerifyFinding] = {}
    for finding in filter(None, (each.for_range for each in judgement.findings)):
        # These rules report the same text for each pool, and the text names them all.
        subject = "" if finding.rule in ("parallel-deployments", "storage-setup") else finding.subject
        distinct.setdefault((finding.rule, subject, finding.description), finding)
    return distinct.values()


def _notices_of(findings: Collection[VerifyFinding]) -> Iterator[Finding]:
    """Yield a notice for each finding. The objects that are not in the repository have one cause, and share one."""
    outside = [finding for finding in findings if finding.unchecked_object]
    yield from (notice_from_verify_finding(finding) for finding in findings if not finding.unchecked_object)
    if len(outside) == 1:
        yield notice_from_verify_finding(outside[0])
    elif outside:
        names = join_truncated(dict.fromkeys(finding.unchecked_object for finding in outside), _MAX_LISTED_OBJECTS)
        text = shell.escape_non_utf8(f"not checked, because they may be applied from outside this tree: {names}")
        yield Finding(cast(RuleId, outside[0].rule), text, level=Level.WARNING, impact="`verify` lists each reference.")


def notice_from_verify_finding(finding: VerifyFinding) -> Finding:
    """Convert a finding to a notice of the plan, which begins with its file and line."""
    place = f"{finding.place.path}:{finding.place.line}  " if finding.place.path else ""
    is_about_file = finding.subject == finding.place.path  # the full sentence would repeat the path
    text = finding.description if is_about_file else finding.message
    remedy = Remedy("", finding.run or finding.next_command, Risk.NOTHING)
    return Finding(
        cast(RuleId, finding.rule),
        shell.escape_non_utf8(place + text),
        remedies=tuple(each for each in (remedy, finding.override) if each and each.action),
        level=Level(finding.severity),
        impact=finding.impact,
    )


def with_live_protection_notices(
    snapshot: Snapshot, reductions: Iterable[PoolReduction], git_notices: Iterable[Finding]
) -> tuple[Finding, ...]:
    """Return the notices of a range, with those about `protect` redone if the live RolloutPermit was read."""
    if not gate_of(snapshot).raw_object:
        return tuple(git_notices)
    live_notices = map(notice_from_verify_finding, protection.protection_notices_from_cluster(snapshot, reductions))
    return (*live_notices, *(notice for notice in git_notices if notice.rule != protection.RULE))


def _doubt_names_by_cluster(doubts: Iterable[Doubt]) -> dict[ClusterKey, list[str]]:
    """Return the objects and files whose effect is unknown, each once per cluster."""
    pairs = [(doubt.cluster_key, shell.escape_non_utf8(doubt.subject_name)) for doubt in doubts]
    return group_pairs(dict.fromkeys(pairs))


def _unchecked_templates_by_cluster(templates: Iterable[MissingTemplate]) -> dict[ClusterKey, list[str]]:
    """Return the newly referenced templates that the repository lacks, but that may be applied from elsewhere."""
    by_cluster: dict[ClusterKey, list[str]] = {}
    for template in templates:
        if template.is_new and template.finding.severity is Severity.WARNING:
            by_cluster.setdefault(template.cluster_key, []).append(str(template.reference))
    return by_cluster


def _deleted_host_names(losses: Iterable[hosts.HostLoss]) -> tuple[str, ...]:
    names: list[str] = []
    for loss in losses:
        if loss.prune_outcome is PruneOutcome.DELETED:
            names += map(str, loss.hosts)
    return tuple(dict.fromkeys(names))


def _follow_up_notes(hidden_count: int, tracer: ChangeTracer, revision_range: str) -> Iterator[str]:
    """Yield a note on each thing that the plan leaves out, with the command that shows more."""
    if hidden_count:
        text = f"not shown: {format_count(hidden_count, 'finding')} that this change neither causes nor needs"
        yield f"{text}. Next: capi-rollout verify ."

    plan_command = f"capi-rollout plan --git {shell.quote_word(revision_range)}"
    if any(doubt.needs_helm for doubt in tracer.doubts):
        yield f"not rendered: a chart of this repository. Next: {plan_command} --helm"

    if _may_be_unrelated(tracer.doubts):
        advice = f"list it under `unrelated` in {settings.SETTINGS_FILE}, in an earlier commit"
        yield f"if a path never concerns machines, {advice}. Next: {plan_command} --files"


def _may_be_unrelated(doubts: Collection[Doubt]) -> bool:
    """Return whether the user could silence one of the doubts by listing its path as `unrelated`.

    That is not advised for a file that also changes a Cluster API object or a host, nor for a chart that `--helm`
    would render.
    """
    machine_files: set[str] = set()
    for doubt in doubts:
        if doubt.is_always_reported:
            machine_files.update(doubt.changed_files)

    for doubt in doubts:
        concerns_machines = doubt.is_always_reported or not machine_files.isdisjoint(doubt.changed_files)
        if not concerns_machines and not doubt.needs_helm:
            return True
    return False

"""Predict the course of one cluster's rollout: what starts it, what it waits for, and what it leaves for a person.

`course_from_git` takes the settings from the WorkflowTemplate in the repository, and `course_of_preview` from the
installed one.
"""

import shlex
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial

from guards.core.gate.conditions.canary import is_canary_for
from guards.core.gate.machines.order import pools_in_order
from guards.core.gate.machines.outdated import outdated_machines_in
from guards.core.model import Pool
from guards.core.stops.pools import stopped_pools_with_work
from guards.core.wording import commands
from guards.judge.bootstrap_manifests import find_outdated_addons
from guards.parameters import AutomaticRuns, Parameters, Scope
from guards.shared.messages.advised_runs import AdvisedRun
from workflows.gitops.range_analysis import ClusterKey, PoolChange, PoolReduction, RangeAnalysis
from workflows.live.gate import are_all_pools_gated
from workflows.plan.cluster_changes import changes_in_order, read_git_parameters, unread_changes
from workflows.plan.hooks import describe_hooks
from workflows.plan.model import Course, Start, Starter, Step
from workflows.plan.preview import RunPreview
from workflows.plan.start import (
    START_WITHOUT_PERMITS,
    GatedCommit,
    gated_start,
    is_control_plane_watched,
    ungated_start,
)
from workflows.plan.storage import describe_storage_steps, summarize_storage_entry
from workflows.plan.waits import describe_checks, list_waits, predict_window_fit

_ADDONS_DOCS = "docs/your-first-upgrade.md#5-update-the-add-ons"


def course_from_git(cluster_key: ClusterKey, analysis: RangeAnalysis, *, is_feasible: bool) -> Course:
    changes = changes_in_order(cluster_key, analysis)
    parameters = read_git_parameters(cluster_key, analysis)
    start = _start_from_git(cluster_key, analysis, parameters) if is_feasible else None
    afterwards = tuple(_remaining_steps(changes)) if is_feasible else ()

    pools = [change.pool for change in changes if not analysis.is_pool_exempt(cluster_key, change.pool)]
    if pools and parameters is None and cluster_key in analysis.worker_order_by_gated_cluster:
        text = "Windows and approvals were not checked: this repository applies no valid WorkflowTemplate."
        return Course(start=start, waits=(Step(text=text),), afterwards=afterwards)
    if not (pools and parameters and parameters.enforce):
        return Course(start=start, afterwards=afterwards)

    # A pool with one machine has no second machine to stop before, so its approval delays the next pool instead.
    waits = list_waits(parameters, {pool: pool.replicas for pool in pools}, lambda pool, _later: pool.replicas == 1)
    return Course(
        start=start,
        waits=tuple(waits),
        afterwards=afterwards,
        storage=_summarize_storage(parameters),
        settings=(*describe_checks(parameters, pools), *_describe_steps(parameters)),
    )


def _start_from_git(cluster_key: ClusterKey, analysis: RangeAnalysis, parameters: Parameters | None) -> Start | None:
    pools = [change.pool for change in analysis.rollouts_by_cluster.get(cluster_key, ())]
    if cluster_key not in analysis.worker_order_by_gated_cluster:
        return ungated_start(parameters) if _rolls_by_itself(pools) else None
    scopes = _scopes_needing_permits(cluster_key, analysis)
    if not scopes:
        return START_WITHOUT_PERMITS if _rolls_by_itself(pools) else None

    commit = GatedCommit(
        scopes=scopes,
        replaces_control_plane=any(pool.scope is Scope.CONTROL_PLANE for pool in pools),
        has_unread=bool(unread_changes(cluster_key, analysis)),
        is_watched=parameters is None or is_control_plane_watched(parameters.control_plane_provider, pools),
    )
    run = AdvisedRun(cluster_key.cluster_name, cluster_key.namespace, watch=True)
    return gated_start(commit, parameters.automatic_runs if parameters else AutomaticRuns.UNKNOWN, run)


def _rolls_by_itself(pools: Sequence[Pool]) -> bool:
    return any(pool.strategy.type != "OnDelete" for pool in pools)


def _scopes_needing_permits(cluster_key: ClusterKey, analysis: RangeAnalysis) -> set[Scope]:
    """Return the parts of the cluster with a change that needs a permit.

    Rollouts and control-plane scale-downs need a permit. Deleting a whole pool, or a Machine of an OnDelete pool,
    does not.
    """
    pools: list[Pool | PoolReduction] = []
    for change in analysis.rollouts_by_cluster.get(cluster_key, ()):
        if change.pool.strategy.type != "OnDelete":
            pools.append(change.pool)
    for reduction in analysis.reductions_by_cluster.get(cluster_key, ()):
        if reduction.remaining_count and reduction.scope is Scope.CONTROL_PLANE:
            pools.append(reduction)

    ungated = {(gap.pool.kind, gap.pool.name) for gap in analysis.gate_gaps_by_cluster.get(cluster_key, ())}
    return {
        pool.scope
        for pool in pools
        if (pool.kind, pool.name) not in ungated and not analysis.is_pool_exempt(cluster_key, pool)
    }


def course_of_preview(preview: RunPreview, *, is_feasible: bool) -> Course:
    will_roll = is_feasible and bool(preview.revision_range)
    return Course(
        start=_live_start(preview) if will_roll else None,
        waits=tuple(_live_waits(preview)),
        afterwards=tuple(_remaining_steps(preview.pool_changes)) if will_roll else (),
        storage=_summarize_storage(preview.requested) if preview.pool_changes or not preview.revision_range else (),
        settings=tuple(_describe_steps(preview.requested)),
    )


def _live_start(preview: RunPreview) -> Start | None:
    poll, situation = preview.poll, preview.situation
    changed_pools = [change.pool for change in preview.pool_changes]
    if not preview.is_enforced:
        return ungated_start(poll.parameters) if _rolls_by_itself(changed_pools) else None
    scopes = {pool.scope for pool in preview.pools_needing_permits}
    if not scopes:
        return START_WITHOUT_PERMITS if _rolls_by_itself(changed_pools) else None

    if stopped_pools_with_work(poll, situation.request_record):  # the stop's finding has the command
        return Start(by=Starter.PERSON, text="A stop holds the machines until you end it.")

    is_watched = is_control_plane_watched(poll.parameters.control_plane_provider, poll.pools)
    commit = GatedCommit(
        scopes=scopes,
        replaces_control_plane=any(pool.scope is Scope.CONTROL_PLANE for pool in changed_pools),
        has_unread=bool(preview.unevaluated_changes),
        is_watched=is_watched and not poll.snapshot.control_plane_kind_error,
    )
    return gated_start(commit, poll.parameters.automatic_runs, replace(commands.submit(poll), watch=True))


def _live_waits(preview: RunPreview) -> Iterator[Step]:
    """Yield nothing without the gate, because nothing waits then."""
    poll = preview.poll
    if not are_all_pools_gated(poll.snapshot):
        return
    machine_counts = {
        pool: len(outdated_machines_in(poll.snapshot, pool))
        for pool in pools_in_order(poll)
        if pool in poll.pools and not pool.is_exempt
    }
    fit = predict_window_fit(preview)
    yield from list_waits(poll.parameters, machine_counts, partial(is_canary_for, poll), f"{fit.text}." if fit else "")


def _summarize_storage(parameters: Parameters) -> tuple[str, ...]:
    return tuple(map(summarize_storage_entry, parameters.storage))


def _describe_steps(parameters: Parameters) -> Iterator[str]:
    yield from describe_hooks(parameters.hooks)
    yield from describe_storage_steps(parameters.storage)


def _remaining_steps(changes: Iterable[PoolChange]) -> Iterator[Step]:
    """Yield what the new machines of one cluster do not do by themselves."""
    for change in changes:
        if change.successor is None:
            continue
        addons = find_outdated_addons(
            change.successor,
            upgrades_kubernetes=change.old_version != change.pool.version,
            upgrades_talos=change.old_talos != change.new_talos,
        )
        if addons:
            # With any version but the control plane's, the command would upgrade the machines in place.
            target = shlex.quote(change.pool.version.removeprefix("v") or "VERSION")
            flags = f"--to {target} --upgrade-kubelet=false --pre-pull-images=false --dry-run"
            yield Step(
                text=f"Talos does not update {', '.join(addons)}. Once the run has succeeded, follow {_ADDONS_DOCS}:",
                command=f"talosctl --nodes CONTROL_PLANE_IP upgrade-k8s {flags}",
            )

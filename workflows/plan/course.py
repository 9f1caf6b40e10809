"""Predict the course of one cluster's rollout: what starts it, what it waits for, and what it leaves for a person.

`course_from_git` reads the facts from the repository, and `course_of_preview` from the live cluster.
"""

import shlex
from collections.abc import Iterable, Iterator
from dataclasses import replace
from functools import partial

from guards.core.gate.conditions.canary import is_canary_for
from guards.core.gate.machines.order import pools_in_order
from guards.core.gate.machines.outdated import outdated_machines_in
from guards.core.model import Pool
from guards.core.stops.pools import stopped_pools_with_work
from guards.core.wording import commands
from guards.judge.bootstrap_manifests import find_outdated_addons
from guards.parameters import Parameters, Scope
from guards.shared.messages.advised_runs import AdvisedRun
from guards.shared.storage import StorageEntry
from workflows.gitops.range_analysis import ClusterKey, PoolChange, PoolReduction, RangeAnalysis
from workflows.live.gate import are_all_pools_gated
from workflows.plan.cluster_changes import changes_in_order, read_git_parameters, unread_changes
from workflows.plan.hooks import describe_hooks
from workflows.plan.model import Course, Step
from workflows.plan.preview import RunPreview
from workflows.plan.start import ClusterCommit, predict_commit_start
from workflows.plan.storage import describe_storage_steps, summarize_storage_entry
from workflows.plan.waits import describe_checks, list_waits, predict_window_fit

_ADDONS_DOCS = "docs/your-first-upgrade.md#5-update-the-add-ons"


def course_from_git(cluster_key: ClusterKey, analysis: RangeAnalysis, *, is_feasible: bool) -> Course:
    changes = changes_in_order(cluster_key, analysis)
    parameters = read_git_parameters(cluster_key, analysis)
    commit = ClusterCommit(
        changes=changes,
        pools=[change.pool for change in changes],
        parameters=parameters,
        run=AdvisedRun(cluster_key.cluster_name, cluster_key.namespace, watch=True),
        is_gated=cluster_key in analysis.worker_order_by_gated_cluster,
        held_scopes=_scopes_needing_permits(cluster_key, analysis),
        has_unread=bool(unread_changes(cluster_key, analysis)),
    )
    pools = [pool for pool in commit.pools if not analysis.is_pool_exempt(cluster_key, pool)]
    if pools and parameters is None and commit.is_gated:
        text = "Windows and approvals were not checked: this repository applies no valid WorkflowTemplate."
        return _build_course(commit, [Step(text=text)], will_roll=is_feasible)
    if not (pools and parameters and parameters.enforce):
        return _build_course(commit, [], will_roll=is_feasible)

    # A pool with one machine has no second machine to stop before, so its approval delays the next pool instead.
    waits = list_waits(parameters, {pool: pool.replicas for pool in pools}, lambda pool, _later: pool.replicas == 1)
    settings = *describe_checks(parameters, pools), *_describe_steps(parameters)
    return _build_course(commit, waits, parameters.storage, settings, will_roll=is_feasible)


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
    poll = preview.poll
    commit = ClusterCommit(
        changes=preview.pool_changes,
        pools=poll.pools,
        parameters=poll.parameters,
        run=replace(commands.submit(poll), watch=True),
        is_gated=preview.is_enforced,
        held_scopes={pool.scope for pool in preview.pools_needing_permits},
        has_unread=bool(preview.unevaluated_changes),
        is_stopped=bool(stopped_pools_with_work(poll, preview.situation.request_record)),
        has_unsupported_control_plane=bool(poll.snapshot.control_plane_kind_error),
    )
    storage = preview.requested.storage if preview.pool_changes or not preview.revision_range else ()
    will_roll = is_feasible and bool(preview.revision_range)
    return _build_course(commit, _live_waits(preview), storage, _describe_steps(preview.requested), will_roll=will_roll)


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


def _build_course(
    commit: ClusterCommit,
    waits: Iterable[Step],
    storage: Iterable[StorageEntry] = (),
    settings: Iterable[str] = (),
    *,
    will_roll: bool,
) -> Course:
    return Course(
        start=predict_commit_start(commit) if will_roll else None,
        waits=tuple(waits),
        afterwards=tuple(_remaining_steps(commit.changes)) if will_roll else (),
        storage=tuple(map(summarize_storage_entry, storage)),
        settings=tuple(settings),
    )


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

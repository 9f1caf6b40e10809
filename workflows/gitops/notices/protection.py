"""Prediction of which pool deletions and scale-downs in a commit `protect` would reject or hold.

With `protect: true`, admission policies reject the deletion of a Cluster or of a pool that has machines, and a
scale-down by more than the budget. A scale-down of workers can also be held until a run permits it. The policies read
their limits from the labels and annotations of the RolloutPermit, and so does this module. A permit without
`SCALE_DOWN_STEP_LABEL` neither holds scale-downs nor protects the Cluster.

A commit is judged by `protection_notices_from_git`. If `plan` also reads the cluster, `protection_notices_from_cluster`
replaces those notices with ones that know the real machine counts and the operator's overrides. Both use
`_predict_notices`, which tries these cases in order for each *reduction*, a pool that is scaled down or deleted:

1. The pool goes with its Namespace, its CRD or the policy. Nothing can protect it, so there is no notice.
2. The pool goes with its Cluster. That is rejected with one error for the whole Cluster.
3. The pool is exempt, or of an unsupported kind: no notice.
4. The pool is deleted with machines, or shrinks by more than the limit, as from 5 to 3 with a limit of 1: an error.
5. The pool shrinks within the limit, and its scale-downs are held: a note that a run is needed.

A reduction is `is_from_topology` if a ClusterClass generates the pool. Git then yields a name such as `prod-workers`,
while the live pool has a random suffix, as in `prod-workers-x7k2p`.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace

from guards.core.gate.machines.accounting import gate_of, is_gate_open
from guards.core.model import Pool, Snapshot
from guards.core.permits import Gate
from guards.kube.access import MACHINE_DEPLOYMENT, ROLLOUT_PERMIT
from guards.kube.capi.control_planes.registry import POOL_KINDS
from guards.kube.fields import get_annotation, get_label
from guards.kube.ports import Object
from guards.parameters import Scope
from guards.shared.admission import HELD_POOLS_ANNOTATION, SCALE_DOWN_STEP_LABEL, ScaleDownGatedPools
from guards.shared.canary import pool_key
from guards.shared.messages.advised_runs import AdvisedRun
from guards.shared.messages.cli_hints import CLUSTERS
from guards.shared.messages.remedies import Remedy, Risk
from guards.shared.naming import permit_name
from workflows.gitops.changes.model import PoolReduction
from workflows.gitops.clusters.pairs import ClusterKey
from workflows.gitops.findings import Severity, VerifyFinding, make_notice
from workflows.gitops.notices.deleted_pools import advice_to_keep_pool
from workflows.gitops.objects import may_be_same_namespace
from workflows.gitops.tree import Tree
from workflows.live.gate import are_all_pools_gated
from workflows.manifests.admission import deletion, protection

RULE = "protect"


@dataclass(frozen=True, slots=True)
class _Settings:
    """The protection that a RolloutPermit's labels and annotations configure."""

    budget: int  # how many machines a scale-down may remove if it is not held
    strict_limit: int | None  # how many a held scale-down may remove; None if none is held
    held_pools: ScaleDownGatedPools
    exempt: list[str]  # the `pool_key` of each pool that is not protected

    @property
    def is_strict(self) -> bool:
        return bool(self.strict_limit)

    def holds(self, reduction: PoolReduction) -> bool:
        return reduction.kind == MACHINE_DEPLOYMENT.name and reduction.name in self.held_pools

    def limit_for(self, reduction: PoolReduction) -> int:
        if self.strict_limit and self.holds(reduction):
            return self.strict_limit
        return self.budget

    def rejects(self, reduction: PoolReduction) -> bool:
        exceeds_limit = reduction.deleted_count is not None and reduction.deleted_count > self.limit_for(reduction)
        return _deletes_a_pool_with_machines(reduction) or exceeds_limit


def protection_notices_from_git(
    after: Tree, before: Tree, reductions: Mapping[ClusterKey, list[PoolReduction]]
) -> dict[ClusterKey, list[VerifyFinding]]:
    """Return the deletions and scale-downs that `protect` would reject or hold, by the RolloutPermits in git.

    Protection that the same commits add is ignored, because it may be applied too late.
    """
    notices = {}
    for cluster_key in sorted(reductions):
        old_permit = _find_permit(before, cluster_key)
        new_permit = _find_permit(after, cluster_key)
        if _read_limit(old_permit, protection.BUDGET_LABEL) is None:  # it was not protected
            continue

        was_strict = _read_limit(old_permit, SCALE_DOWN_STEP_LABEL) is not None
        namespace = cluster_key.namespace or "default"
        settings = _read_settings(new_permit, include_strict=was_strict)
        notices[cluster_key] = list(
            _predict_notices(settings, namespace, cluster_key.cluster_name, reductions[cluster_key])
        )
    return notices


def protection_notices_from_cluster(snapshot: Snapshot, reductions: Iterable[PoolReduction]) -> list[VerifyFinding]:
    """Return the deletions and scale-downs that `protect` would reject or hold, by the live RolloutPermit."""
    rollout_permit = dict(gate_of(snapshot).raw_object)
    cluster = snapshot.cluster
    may_delete_cluster = cluster.rollout_annotations.get(deletion.ALLOW_DELETION_ANNOTATION) == cluster.uid
    live_reductions = []
    for reduction in reductions:
        if reduction.drops_cluster and may_delete_cluster:
            continue
        if live_reduction := _with_live_pool(snapshot, reduction):
            live_reductions.append(live_reduction)

    settings = _read_settings(rollout_permit, include_strict=True)
    notices = [
        replace(notice, next_command="") if notice.override else notice  # the file to edit may be a generated one
        for notice in _predict_notices(settings, cluster.namespace, cluster.name, live_reductions)
    ]
    return notices if are_all_pools_gated(snapshot) else keep_rejections(notices)


def keep_rejections(notices: Iterable[VerifyFinding]) -> list[VerifyFinding]:
    """Keep the notices that are true even if the gate is broken: separate admission policies make the rejections."""
    return [notice for notice in notices if notice.severity is Severity.ERROR]


def _with_live_pool(snapshot: Snapshot, reduction: PoolReduction) -> PoolReduction | None:
    """Add the live pool's name and machine count to a planned pool deletion or scale-down.

    Return None if the pool does not exist, or if an operator has allowed the change with `gate open`. A ClusterClass
    pool that is not found may exist under another name, so its `reduction` is returned unchanged.
    """
    pool = next((pool for pool in snapshot.pools if _matches_pool(reduction, pool)), None)
    if pool is None:
        return reduction if reduction.is_from_topology else None  # a ClusterClass can choose any name
    if _is_protection_lifted(snapshot, pool) and not reduction.drops_cluster:
        return None
    return replace(
        reduction,
        kind=pool.kind,
        name=pool.name,
        machine_count=len(snapshot.machines_in_pool(pool)),
        is_from_topology=False,
    )


def _is_protection_lifted(snapshot: Snapshot, pool: Pool) -> bool:
    """Return whether the pool has an override that lasts until it is removed. No other lifts the protection."""
    gate = snapshot.gate or Gate()
    lasting = [override for override in gate.overrides if override.expires_at is None or override.lasts_until_removed]
    permanent = tuple(replace(override, expires_at=None) for override in lasting)
    return is_gate_open(replace(snapshot, gate=replace(gate, overrides=permanent)), pool)


def _matches_pool(reduction: PoolReduction, pool: Pool) -> bool:
    if reduction.is_from_topology and reduction.scope is Scope.CONTROL_PLANE:
        return pool.scope is Scope.CONTROL_PLANE
    name = _strip_random_suffix(pool.name) if reduction.is_from_topology else pool.name
    return reduction.kind == pool.kind and reduction.name == name


def _strip_random_suffix(name: str) -> str:
    return name.rpartition("-")[0]


def _find_permit(tree: Tree, cluster_key: ClusterKey) -> Object:
    """Return the cluster's RolloutPermit, or an empty object if the tree applies none."""
    for applier, manifest in tree.applied_objects:
        if not manifest.is_kind(ROLLOUT_PERMIT) or manifest.name != permit_name(cluster_key.cluster_name):
            continue
        namespace = manifest.namespace or applier.default_namespace
        is_same_destination = applier.destination_cluster_id == cluster_key.destination
        if is_same_destination and may_be_same_namespace(namespace, cluster_key.namespace):
            rollout_permit: Object = manifest.plain_data
            return rollout_permit
    return {}


def _read_limit(rollout_permit: Object, key: str) -> int | None:
    """Return the number in one of the RolloutPermit's labels, or None if that protection is not turned on."""
    value = get_label(rollout_permit, key) or ""
    return int(value) if value.isdecimal() else None


def _read_settings(rollout_permit: Object, *, include_strict: bool) -> _Settings | None:
    """Return the cluster's protection, or None if it has none."""
    budget = _read_limit(rollout_permit, protection.BUDGET_LABEL)
    if budget is None:
        return None
    strict_limit = _read_limit(rollout_permit, SCALE_DOWN_STEP_LABEL) if include_strict else None
    held = get_annotation(rollout_permit, HELD_POOLS_ANNOTATION) if strict_limit else None
    exempt = get_annotation(rollout_permit, protection.EXEMPT_ANNOTATION) or ""
    return _Settings(budget, strict_limit, held_pools=ScaleDownGatedPools.parse(held), exempt=exempt.split(","))


def _predict_notices(
    settings: _Settings | None, namespace: str, cluster: str, reductions: Iterable[PoolReduction]
) -> Iterator[VerifyFinding]:
    """Yield an error for each reduction that would be rejected, and a note for each that would be held."""
    if settings is None:
        return

    # The protection cannot keep a pool that is deleted together with its Namespace, its CRD or the policy itself.
    preventable = [reduction for reduction in reductions if not reduction.is_teardown]
    if settings.is_strict:
        yield from _cluster_rejection(namespace, cluster, preventable)

    for reduction in preventable:
        if not _is_protected(reduction, settings.exempt):
            continue
        if settings.rejects(reduction):
            yield _pool_rejection(namespace, cluster, reduction, settings)
        elif settings.holds(reduction) and reduction.deleted_count:
            yield _hold_notice(namespace, cluster, reduction)


def _deletes_a_pool_with_machines(reduction: PoolReduction) -> bool:
    return reduction.deletes_pool and reduction.machine_count != 0  # a pool of unknown size may have some


def _cluster_rejection(namespace: str, cluster: str, reductions: list[PoolReduction]) -> Iterator[VerifyFinding]:
    lost = [
        reduction for reduction in reductions if reduction.drops_cluster and _deletes_a_pool_with_machines(reduction)
    ]
    if lost:
        text = f"{cluster} is protected, so deleting the Cluster will be rejected"
        rejection = make_notice(Severity.ERROR, RULE, lost[0].place, text, impact="The machines stay.")
        command = deletion.allow_deletion_command(namespace, cluster)
        yield replace(rejection, override=Remedy("allow it, which wipes them all at once", command, Risk.DATA))


def _pool_rejection(namespace: str, cluster: str, reduction: PoolReduction, settings: _Settings) -> VerifyFinding:
    """Return the error for a pool that is deleted, or scaled down by more than its limit."""
    if _deletes_a_pool_with_machines(reduction):
        action = f"deleting {reduction.kind} {reduction.name}"
        advice = advice_to_keep_pool(reduction)
    else:
        action = (
            f"scaling {reduction.kind} {reduction.name} from {reduction.machine_count} to {reduction.remaining_count}"
        )
        advice = _advice_on_steps(reduction, settings.limit_for(reduction))

    text = f"{cluster} is protected, so {action} will be rejected"
    rejection = make_notice(Severity.ERROR, RULE, reduction.place, text, impact=f"The machines stay. {advice}.")
    if reduction.deletes_pool and reduction.scope is Scope.CONTROL_PLANE:  # allowing it would destroy the cluster
        return rejection

    command = protection.unprotect_pool_command(namespace, cluster, _pool_argument(namespace, cluster, reduction))
    override = Remedy("allow it, which wipes those machines without permits", command, Risk.DATA)
    return replace(rejection, override=override)


def _advice_on_steps(reduction: PoolReduction, limit: int) -> str:
    """Advise steps that both `protect` and the pool's provider admit."""
    step = limit - limit % 2 if reduction.has_odd_size else limit
    if step or not reduction.has_odd_size:
        return f"Remove at most {step} at a time"
    return (
        "kubeadm rejects an even number of machines, so the smallest step is 2: "
        "set maxConcurrentUnavailable to 2 in an earlier commit, and lower it before workers are replaced"
    )


def _hold_notice(namespace: str, cluster: str, reduction: PoolReduction) -> VerifyFinding:
    text = f"{cluster} is protected, so the scale-down of {reduction.name} is held until a run permits it"
    impact = "A change of workers alone triggers no run: submit one after the sync."
    run = AdvisedRun(cluster, namespace, scope=Scope.WORKERS, watch=True)
    return replace(
        make_notice(Severity.INFO, RULE, reduction.place, text, impact=impact), run=run, next_command=str(run)
    )


def _is_protected(reduction: PoolReduction, exempt: list[str]) -> bool:
    """Return whether the pool protection applies. It does not cover a pool that is deleted with its Cluster."""
    if reduction.drops_cluster:
        return False
    # A topology does not name the kind of its control plane.
    is_topology_control_plane = reduction.is_from_topology and reduction.scope is Scope.CONTROL_PLANE
    if reduction.kind not in POOL_KINDS and not is_topology_control_plane:
        return False

    exempt_keys = set(exempt)
    if reduction.is_from_topology:  # `exempt` has the live names, whose suffixes git does not show
        exempt_keys.update(_strip_random_suffix(key) for key in exempt)
    return pool_key(reduction.scope, reduction.name) not in exempt_keys


def _pool_argument(namespace: str, cluster: str, reduction: PoolReduction) -> str:
    """Return the pool's name for a shell command. A generated name is looked up by a command substitution."""
    if not reduction.is_from_topology:
        return reduction.name
    if reduction.kind == MACHINE_DEPLOYMENT.name:
        return protection.deployment_name_lookup(namespace, cluster, reduction.name.removeprefix(f"{cluster}-"))
    return f"$(kubectl -n {namespace} get {CLUSTERS} {cluster} -o jsonpath={{.spec.controlPlaneRef.name}})"

"""Validate the rollout strategy and size of pools, with the same functions that preflight uses on live objects."""

import re
from collections.abc import Iterator
from dataclasses import replace

from guards.core.model import Pool
from guards.core.rollout.rules.strategy import check_pool_size, check_pool_strategy
from guards.judge.successor import BLANK_POOL
from guards.kube.access import CLUSTER, CONTROL_PLANE_GROUP, MACHINE_DEPLOYMENT
from guards.kube.capi.control_planes import registry
from guards.kube.capi.rows import deployment_strategy_path, parse_strategy
from guards.kube.errors import Malformed
from guards.kube.fields import get_replicas
from guards.parameters import Scope
from guards.shared.messages import sentences
from guards.shared.messages.advised_runs import AdvisedRun
from guards.shared.naming import AUTOSCALER_PREFIX
from workflows.gitops.appliers.model import Applier
from workflows.gitops.clusters.exempt import is_exempt
from workflows.gitops.clusters.topology import derive_control_plane, derive_machine_deployments
from workflows.gitops.findings import Severity, VerifyFinding, make_error, make_warning
from workflows.gitops.objects import Object
from workflows.gitops.rules.gate import is_gated
from workflows.gitops.tree import Tree

_ON_DELETE_WARNING = "rollout strategy is OnDelete: runs skip it, and its machines stay outdated until you delete them"


def check_pools(tree: Tree) -> Iterator[VerifyFinding]:
    """Check the strategy and size of each pool, and warn about machines and control planes that no run can manage."""
    for applier, manifest in tree.readable_objects:
        if manifest.is_pool:
            yield from _pool_findings(tree, applier, manifest, pool=manifest)
        elif _is_unsupported_control_plane(manifest):
            reason = registry.unsupported_kind_message(manifest.kind.removesuffix("Template"))
            text = f"{reason}; only the workers are verified"
            run = AdvisedRun(scope=Scope.WORKERS)
            yield replace(make_warning("unread", manifest, manifest.place("kind"), text, next=str(run)), run=run)
        elif manifest.is_machine_kind:
            text = "belongs to no MachineDeployment or control plane, so no run gates or verifies its replacement"
            yield make_warning("unread", manifest, manifest.place("kind"), text)
        elif manifest.is_kind(CLUSTER):
            for pool in (
                *derive_machine_deployments(tree, applier, manifest),
                *derive_control_plane(tree, applier, manifest),
            ):
                yield from _pool_findings(tree, applier, manifest, pool)


def _is_unsupported_control_plane(manifest: Object) -> bool:
    if manifest.group != CONTROL_PLANE_GROUP or manifest.is_checked_kind:
        return False
    return bool(re.search("ControlPlane(Template)?$", manifest.kind))


def _pool_findings(tree: Tree, applier: Applier, manifest: Object, pool: Object) -> Iterator[VerifyFinding]:
    """Yield findings about a pool's rollout strategy and size.

    Pools that are exempt from the gate are checked only for malformed fields. A MachineDeployment's OnDelete strategy
    is a warning with the gate, and an error otherwise.

    `manifest` defines the pool: it is the pool itself, or a Cluster with a `spec.topology`.
    """
    for problem in _check_manifest(pool):
        if problem.rule != "malformed" and is_exempt(tree, applier, manifest, pool):
            continue

        is_worker_strategy = problem.rule == "strategy" and pool.is_kind(MACHINE_DEPLOYMENT)
        if is_worker_strategy and is_gated(tree, applier, manifest) and parse_pool(pool).strategy.type == "OnDelete":
            yield replace(problem, severity=Severity.WARNING, description=_ON_DELETE_WARNING)
        else:
            yield problem


def _check_manifest(manifest: Object) -> Iterator[VerifyFinding]:
    """Check one pool's API version, strategy and size. A pool with 0 replicas gets only warnings for its strategy."""
    versions = registry.POOL_KINDS[manifest.kind].versions
    if manifest.version not in versions:
        expected = " or ".join(versions)
        yield make_error(
            "malformed", manifest, manifest.place("apiVersion"), f"version is {manifest.version!r}, expected {expected}"
        )
        return

    try:
        pool = parse_pool(manifest)
    except Malformed as error:
        yield make_error("malformed", manifest, manifest.place(*error.field_path), error.problem)
        return

    strategy_path = _strategy_path(manifest)
    problems = list(check_pool_strategy(pool))
    if not manifest.is_kind(MACHINE_DEPLOYMENT):
        # With two control-plane machines, etcd tolerates no failure.
        problems += check_pool_size(pool, allow_two=False)
    for problem in problems:
        # A problem names a field within the strategy. One without a field is about the size.
        path = (*strategy_path, *problem.field) if problem.field else _replicas_path(manifest)
        text = sentences.format_with_fix(problem.text, problem.remedies)
        if manifest.is_scaled_to_zero:
            yield make_warning(problem.rule, manifest, manifest.place(*path), f"{text} before you scale it up from 0")
        else:
            yield make_error(problem.rule, manifest, manifest.place(*path), text)


def parse_pool(manifest: Object) -> Pool:
    """Return a Pool with the strategy and size from a MachineDeployment or control plane manifest. Raises Malformed."""
    is_workers = manifest.is_kind(MACHINE_DEPLOYMENT)
    return replace(
        BLANK_POOL,
        scope=Scope.WORKERS if is_workers else Scope.CONTROL_PLANE,
        replicas=_worker_replicas(manifest) if is_workers else _declared_replicas(manifest),
        strategy=parse_strategy(manifest.plain_data, *_strategy_path(manifest)),
    )


def _strategy_path(manifest: Object) -> tuple[str, ...]:
    adapter = manifest.control_plane_adapter
    return adapter.strategy_path if adapter else deployment_strategy_path(manifest.version)


def _declared_replicas(manifest: Object) -> int:
    return get_replicas(manifest.plain_data, *_replicas_path(manifest)) or 0


def _worker_replicas(manifest: Object) -> int:
    """Return a MachineDeployment's size. An empty pool counts as 1, so that it is checked as if it were scaled up.

    If an autoscaled MachineDeployment sets no replicas, use the autoscaler's minimum, as Cluster API does.
    """
    min_size = manifest.root.text("metadata", "annotations", f"{AUTOSCALER_PREFIX}-min-size")
    max_size = manifest.root.text("metadata", "annotations", f"{AUTOSCALER_PREFIX}-max-size")
    is_autoscaled = bool(max_size) and min_size.isdecimal()
    if is_autoscaled and not manifest.root.text("spec", "replicas"):
        return max(int(min_size), 1)
    return _declared_replicas(manifest) or 1


def _replicas_path(manifest: Object) -> tuple[str, ...]:
    adapter = manifest.control_plane_adapter
    return adapter.replicas_path if adapter else ("spec", "replicas")

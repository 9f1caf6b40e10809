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
from guards.shared import sentences
from workflows.verify.appliers.model import Applier
from workflows.verify.findings import Severity, VerifyFinding, make_error, make_warning
from workflows.verify.objects import AUTOSCALER_PREFIX, Object
from workflows.verify.rules.exempt import is_exempt
from workflows.verify.rules.gate import is_gated
from workflows.verify.rules.topology import derive_control_plane, derive_deployments
from workflows.verify.tree import Tree

ON_DELETE_WARNING = "rollout strategy is OnDelete: runs skip it, and its machines stay outdated until you delete them"


def check_pools(tree: Tree) -> Iterator[VerifyFinding]:
    """Check the strategy and size of each pool, and warn about machines and control planes that no run can manage."""
    for applier, item in tree.checked_objects:
        if item.is_pool:
            yield from _pool_findings(tree, applier, item, item)
        elif _is_unsupported_control_plane(item):
            reason = registry.unsupported_kind_message(item.kind.removesuffix("Template"))
            text = f"{reason}; only the workers are verified"
            yield make_warning("unread", item, item.place("kind"), text, next="capi-rollout submit --scope workers")
        elif item.is_machine_kind:
            text = "belongs to no MachineDeployment or control plane, so no run gates or verifies its replacement"
            yield make_warning("unread", item, item.place("kind"), text)
        elif item.is_a(CLUSTER):
            for pool in (*derive_deployments(tree, applier, item), *derive_control_plane(tree, applier, item)):
                yield from _pool_findings(tree, applier, item, pool)


def _is_unsupported_control_plane(item: Object) -> bool:
    if item.group != CONTROL_PLANE_GROUP or item.is_checked_kind:
        return False
    return bool(re.search("ControlPlane(Template)?$", item.kind))


def _pool_findings(tree: Tree, applier: Applier, item: Object, pool: Object) -> Iterator[VerifyFinding]:
    """Yield findings about a pool's rollout strategy and size.

    Pools that are exempt from the gate are checked only for malformed fields. A MachineDeployment's OnDelete strategy
    is a warning in enforce mode, and an error otherwise.

    `item` is the manifest that defines the pool: the pool's own, or a Cluster with a `spec.topology`.
    """
    for problem in _check_manifest(pool):
        if problem.rule != "malformed" and is_exempt(tree, applier, item, pool):
            continue

        is_worker_strategy = problem.rule == "strategy" and pool.is_a(MACHINE_DEPLOYMENT)
        if is_worker_strategy and is_gated(tree, applier, item) and parse_pool(pool).strategy.type == "OnDelete":
            yield replace(problem, level=Severity.WARNING, text=ON_DELETE_WARNING)
        else:
            yield problem


def _check_manifest(item: Object) -> Iterator[VerifyFinding]:
    """Check one pool's API version, strategy and size. A pool with 0 replicas gets only warnings for its strategy."""
    versions = registry.POOL_KINDS[item.kind].versions
    if item.version not in versions:
        expected = " or ".join(versions)
        yield make_error(
            "malformed", item, item.place("apiVersion"), f"version is {item.version!r}, expected {expected}"
        )
        return

    strategy_path = _strategy_path(item)
    try:
        pool = parse_pool(item)
    except Malformed as error:
        yield make_error("malformed", item, item.place(*error.path), error.problem)
        return

    problems = list(check_pool_strategy(pool))
    if not item.is_a(MACHINE_DEPLOYMENT):
        problems += check_pool_size(pool, allow_two=False)
    for problem in problems:
        path = (*strategy_path, *problem.field) if problem.field else _replicas_path(item)
        text = sentences.format_with_fix(problem.text, problem.remedies)
        if item.is_scaled_to_zero:
            yield make_warning(problem.rule, item, item.place(*path), f"{text} before you scale it up from 0")
        else:
            yield make_error(problem.rule, item, item.place(*path), text)


def parse_pool(item: Object) -> Pool:
    """Return a Pool with the strategy and size from a MachineDeployment or control plane manifest. Raises Malformed."""
    return replace(
        BLANK_POOL,
        scope=Scope.WORKERS if item.is_a(MACHINE_DEPLOYMENT) else Scope.CONTROL_PLANE,
        replicas=_effective_replicas(item),
        strategy=parse_strategy(item.plain, *_strategy_path(item)),
    )


def _strategy_path(item: Object) -> tuple[str, ...]:
    return item.adapter.strategy_path if item.adapter else deployment_strategy_path(item.version)


def _effective_replicas(item: Object) -> int:
    """Return the replica count with which to validate a pool: at least 1 for a MachineDeployment.

    If an autoscaled MachineDeployment sets no replicas, use the autoscaler's minimum, as Cluster API does.
    """
    if not item.is_a(MACHINE_DEPLOYMENT):
        return get_replicas(item.plain, *_replicas_path(item)) or 0

    min_size = item.root.text("metadata", "annotations", f"{AUTOSCALER_PREFIX}-min-size")
    max_size = item.root.text("metadata", "annotations", f"{AUTOSCALER_PREFIX}-max-size")
    is_autoscaled = bool(max_size) and min_size.isdecimal()
    if is_autoscaled and not item.root.text("spec", "replicas"):
        return max(int(min_size), 1)
    return get_replicas(item.plain, *_replicas_path(item)) or 1


def _replicas_path(item: Object) -> tuple[str, ...]:
    return item.adapter.replicas_path if item.adapter else ("spec", "replicas")

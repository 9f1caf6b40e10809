"""Validate the rollout strategy and size of pools, with the same functions that preflight uses on live objects."""

import re
from collections.abc import Iterator
from dataclasses import replace

from guards.kube.access import CLUSTER, CONTROL_PLANE_GROUP, MACHINE_DEPLOYMENT
from guards.kube.capi.control_planes import registry
from workflows.verify.appliers.model import Applier
from workflows.verify.findings import Severity, VerifyFinding, make_warning
from workflows.verify.objects import Object
from workflows.verify.rules.exempt import is_exempt
from workflows.verify.rules.gate import is_gated
from workflows.verify.rules.pool_manifest import check_manifest, parse_pool
from workflows.verify.rules.topology_pools import derive_control_plane, derive_machine_deployments
from workflows.verify.tree import Tree

ON_DELETE_WARNING = "rollout strategy is OnDelete: runs skip it, and its machines stay outdated until you delete them"


def check_pools(tree: Tree) -> Iterator[VerifyFinding]:
    """Check the strategy and size of each pool, and warn about machines and control planes that no run can manage."""
    for applier, manifest in tree.checked_objects:
        if manifest.is_pool:
            yield from _pool_findings(tree, applier, manifest, pool=manifest)
        elif _is_unsupported_control_plane(manifest):
            reason = registry.unsupported_kind_message(manifest.kind.removesuffix("Template"))
            text = f"{reason}; only the workers are verified"
            yield make_warning(
                "unread", manifest, manifest.place("kind"), text, next="capi-rollout submit --scope workers"
            )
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
    is a warning in enforce mode, and an error otherwise.

    `manifest` defines the pool: it is the pool itself, or a Cluster with a `spec.topology`.
    """
    for problem in check_manifest(pool):
        if problem.rule != "malformed" and is_exempt(tree, applier, manifest, pool):
            continue

        is_worker_strategy = problem.rule == "strategy" and pool.is_kind(MACHINE_DEPLOYMENT)
        if is_worker_strategy and is_gated(tree, applier, manifest) and parse_pool(pool).strategy.type == "OnDelete":
            yield replace(problem, severity=Severity.WARNING, description=ON_DELETE_WARNING)
        else:
            yield problem

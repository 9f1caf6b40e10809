"""Read and check the rollout strategy and size in a MachineDeployment's or a control plane's manifest."""

from collections.abc import Iterator
from dataclasses import replace

from guards.core.model import Pool
from guards.core.rollout.rules.strategy import check_pool_size, check_pool_strategy
from guards.judge.successor import BLANK_POOL
from guards.kube.access import MACHINE_DEPLOYMENT
from guards.kube.capi.control_planes import registry
from guards.kube.capi.paths import deployment_strategy_path
from guards.kube.capi.rows import parse_strategy
from guards.kube.errors import Malformed
from guards.kube.fields import get_replicas
from guards.parameters import Scope
from guards.shared import sentences
from workflows.verify.findings import VerifyFinding, make_error, make_warning
from workflows.verify.objects import AUTOSCALER_PREFIX, Object


def check_manifest(manifest: Object) -> Iterator[VerifyFinding]:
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

    yield from _check_strategy_and_size(manifest, pool)


def _check_strategy_and_size(manifest: Object, pool: Pool) -> Iterator[VerifyFinding]:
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
    return manifest.control_plane_adapter.replicas_path if manifest.control_plane_adapter else ("spec", "replicas")

"""Build the part of a Pool that control planes and MachineDeployments have in common."""

from datetime import timedelta

from guards.core.model import Pool
from guards.kube.capi.rows import ParsedPool
from guards.parameters import Role


def build_base_pool(row: ParsedPool, scope: Role) -> Pool:
    """Return a Pool with the fields that are read alike for a control plane and a MachineDeployment."""
    return Pool(
        kind=row.kind,
        name=row.name,
        uid=row.uid,
        scope=scope,
        generation=row.generation,
        spec_changed_at=row.spec_changed_at,
        replicas=row.replicas,
        strategy=row.strategy,
        paused_object_names=name_paused_objects(row),
        deleting=row.deleting,
        unfinished_reasons=(),
        unknown_state_reasons=(),
        min_ready_duration=row.min_ready_duration,
        has_readiness_requirements=row.has_readiness_gates or row.min_ready_duration > timedelta(0),
        version=row.template.version,
        deletion_order=row.deletion_order,
        skipped_preflight_checks=row.skipped_preflight_checks,
        blocked_reason=row.blocked_reason,
    )


def name_paused_objects(*objects: ParsedPool) -> tuple[str, ...]:
    return tuple(f"{row.kind} {row.name}" for row in objects if row.paused)

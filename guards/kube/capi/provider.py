"""Check, without I/O, that the Cluster's control plane matches the configured `controlPlaneProvider`."""

from dataclasses import replace

from guards.core.model import Pool, Snapshot
from guards.kube.capi.control_planes import registry
from guards.parameters import Parameters, Scope


def is_configured(kind: str, parameters: Parameters) -> bool:
    """Return whether this control-plane kind belongs to the configured provider, so the steps' Role may read it."""
    return any(each.provider == parameters.control_plane_provider for each in registry.of_kind(kind))


def with_provider(snapshot: Snapshot, parameters: Parameters) -> Snapshot:
    """Return the snapshot with notes on what a run cannot do with this Cluster's control plane.

    The notes cover four cases: its kind is unsupported, it does not match `controlPlaneProvider`, the gate does not
    cover it, or its machines cannot be remediated.
    """
    named = snapshot.cluster.control_plane_ref
    if named is None:
        return snapshot
    adapters = registry.of_kind(named.kind)
    if not adapters:
        why = registry.unsupported(named.kind)
        notes = [f"{why}: its rollouts are not gated"] if parameters.enforce else []
        return replace(snapshot, unsupported_control_plane=why, notes=(*snapshot.notes, *notes))
    live = [pool.provider for pool in snapshot.pools_of(Scope.CONTROL_PLANE)] or [each.provider for each in adapters]
    wrong = ""
    if parameters.control_plane_provider not in live:
        wrong = (
            f"controlPlaneProvider is {parameters.control_plane_provider}, so RBAC, trigger and gate do not cover "
            f"{named}; in rollout.yaml set controlPlaneProvider: {' or '.join(dict.fromkeys(live))} for this cluster, "
            "then capi-rollout export, and sync"
        )
    remediable = any(each.remediable for each in adapters)
    return replace(
        snapshot,
        pools=tuple(replace(p, ungated=_ungated(p, wrong, parameters)) if p.provider else p for p in snapshot.pools),
        wrong_provider=wrong,
        no_remediation="" if remediable else f"runs do not remediate the machines of a {named.kind} cluster",
    )


def _ungated(pool: Pool, wrong: str, parameters: Parameters) -> str:
    if not parameters.enforce:
        return ""
    adapter = registry.of_provider(pool.provider)
    impossible = "" if adapter and adapter.gate else "its provider cannot be gated; set enforce: false for this cluster"
    return wrong or impossible or pool.ungated

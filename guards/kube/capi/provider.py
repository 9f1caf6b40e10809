"""Check, without I/O, that the Cluster's control plane matches `controlPlaneProvider`, and advise on the config."""

from collections.abc import Iterable
from dataclasses import replace

from guards.core.model import Pool, Snapshot
from guards.kube.access import Kind
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.identity import UNCLEAR_PROVIDER_HINT, find_foreign_hook
from guards.kube.capi.machines import ParsedMachine
from guards.kube.capi.rows import ParsedPool
from guards.parameters import Parameters, Scope
from guards.shared.messages.cli_hints import INSTALL_HINT
from guards.shared.values import Reference


def is_configured_kind(kind: str, parameters: Parameters) -> bool:
    """Return whether this control-plane kind belongs to the configured provider, so the steps' Role may read it."""
    return any(adapter.kind.name == kind for adapter in registry.covered_adapters(parameters.control_plane_provider))


def find_provider_doubt(control_plane: ParsedPool, machines: Iterable[ParsedMachine]) -> str:
    """Return why it is unclear which provider runs the control plane, or ""."""
    if control_plane.provider_doubt or control_plane.adapter is None:
        return control_plane.provider_doubt
    members = filter(None, (machine.control_plane_machine for machine in machines))
    keys = {member.name: member.annotation_keys for member in members if not member.deleting}
    return find_foreign_hook(control_plane.adapter, keys)


def with_detected_provider(parameters: Parameters, snapshot: Snapshot) -> Parameters:
    """Return the parameters with the provider of the snapshot's control plane, if they name none."""
    control_planes = snapshot.pools_in_scope(Scope.CONTROL_PLANE)
    if parameters.control_plane_provider != registry.ANY_PROVIDER or not control_planes:
        return parameters
    return parameters.model_copy(update={"control_plane_provider": control_planes[0].provider})


def infrastructure_advice(kind: Kind) -> str:
    """Return the instruction for adding this kind of infrastructure machine to the config file."""
    entry = f"{{group: {kind.group}, version: {kind.versions[0]}, machines: {kind}, templates: {kind}Template}}"
    return f"add to clusters[].infrastructure of rollout.yaml: - {entry}, then {INSTALL_HINT}"


def add_provider_limits(snapshot: Snapshot, parameters: Parameters) -> Snapshot:
    """Return the snapshot with notes on what a run cannot do with this Cluster's control plane.

    The notes cover four cases: its kind is unsupported, it does not match `controlPlaneProvider`, the gate does not
    cover it, or its machines cannot be remediated.
    """
    reference = snapshot.cluster.control_plane_ref
    if reference is None:
        return snapshot

    adapters = registry.adapters_for_kind(reference.kind)
    if not adapters:
        return _mark_unsupported(snapshot, reference.kind, parameters)

    mismatch = _describe_provider_mismatch(snapshot, reference, parameters)
    pools = []
    for pool in snapshot.pools:
        if pool.provider:  # only the control plane has one
            pool = replace(pool, ungated_reason=_why_ungated(pool, mismatch, parameters))
        pools.append(pool)

    no_remediation_reason = ""
    if not any(adapter.remediable for adapter in adapters):
        no_remediation_reason = f"runs do not remediate the machines of a {reference.kind} cluster"
    return replace(
        snapshot,
        pools=tuple(pools),
        provider_mismatch_error=mismatch,
        no_remediation_reason=no_remediation_reason,
    )


def _mark_unsupported(snapshot: Snapshot, kind: str, parameters: Parameters) -> Snapshot:
    error = registry.unsupported_kind_message(kind)
    notes = list(snapshot.notes)
    if parameters.enforce:
        notes.append(f"{error}: its rollouts are not gated")
    return replace(snapshot, control_plane_kind_error=error, notes=tuple(notes))


def _describe_provider_mismatch(snapshot: Snapshot, reference: Reference, parameters: Parameters) -> str:
    """Return a message if the control plane at `reference` is not of the configured provider, or else ""."""
    providers = [pool.provider for pool in snapshot.pools_in_scope(Scope.CONTROL_PLANE) if not pool.provider_doubt]
    if not providers:  # the control plane was not read, or is unclear, so any provider of its kind is possible
        providers = [adapter.provider for adapter in registry.adapters_for_kind(reference.kind)]
    if parameters.control_plane_provider in (*providers, registry.ANY_PROVIDER):
        return ""

    choices = " or ".join(dict.fromkeys(providers))
    return (
        f"controlPlaneProvider is {parameters.control_plane_provider}, so RBAC and trigger do not cover "
        f"{reference}; in rollout.yaml set controlPlaneProvider: {choices} for this cluster, "
        f"then {INSTALL_HINT}"
    )


def _why_ungated(pool: Pool, mismatch: str, parameters: Parameters) -> str:
    """Return why the gate cannot hold the control plane's removals. Empty if it can, and in watch mode."""
    if not parameters.enforce:
        return ""
    if mismatch:
        return mismatch
    if pool.provider_doubt:
        return f"{pool.provider_doubt}; {UNCLEAR_PROVIDER_HINT}"
    adapter = registry.adapter_for_provider(pool.provider)
    if adapter is None or adapter.gate is None:
        return "its provider cannot be gated; set enforce: false for this cluster"
    return pool.ungated_reason

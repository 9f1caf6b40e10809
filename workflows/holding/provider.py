"""Check that the admission policy matches the way in which a control-plane provider removes a machine.

A rejected dry run proves only that the policy is in effect. It must also match the request with which a controller
starts a removal, and for a control plane that request depends on the provider:

- An annotation gate rejects the `etcd-leaving` annotation, which the provider writes before it removes an etcd member.
- A delete gate rejects the DELETE of a Machine that has the provider's pre-terminate hook annotation.
"""

from guards.core.wording import join_truncated
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.adapter import Adapter, AnnotationGate, DeleteGate
from workflows.holding.deployments import format_version
from workflows.holding.evidence import APPLY_HINT, EXPORT_AGAIN_HINT, UPGRADE_HINT, GatedPool, GateEvidence, GateGap


def provider_gap(pool: GatedPool, adapter: Adapter, evidence: GateEvidence) -> GateGap | None:
    """Return the gap that the control plane has if the adapter's provider runs it."""
    # A policy that was exported for an annotation gate names no hook annotation.
    hook = adapter.gate.hook if isinstance(adapter.gate, DeleteGate) else ""
    if adapter.gate is None:
        return GateGap(pool, f"the provider {adapter.provider} cannot be gated", f"set enforce: false {APPLY_HINT}")
    if evidence.policy and evidence.policy.hook_annotation != hook:
        if evidence.configured_providers:
            fix = EXPORT_AGAIN_HINT
        else:
            fix = f"set controlPlaneProvider: {adapter.provider} {APPLY_HINT}"
        return GateGap(pool, f"the admission policy was not exported for its provider, {adapter.provider}", fix)
    if isinstance(adapter.gate, DeleteGate):
        return _delete_gate_gap(pool, hook, evidence)
    return _annotation_gate_gap(pool, adapter.gate, evidence)


def _delete_gate_gap(pool: GatedPool, hook: str, evidence: GateEvidence) -> GateGap | None:
    """Return the gap of a delete gate, which matches only one ServiceAccount, and only Machines with the `hook`."""
    if without_hook := [machine for machine, keys in evidence.annotation_keys_by_machine.items() if hook not in keys]:
        fix = "run a release of the provider that sets it (docs/providers.md)"
        return GateGap(pool, f"the annotation {hook} is missing on {join_truncated(without_hook)}", fix)

    if evidence.policy is None:
        return None
    account = evidence.policy.gated_service_account
    for controller in evidence.controllers:
        if controller.service_account and controller.service_account != account:
            cause = f"{controller.name} runs as {controller.service_account}, but the policy matches only {account}"
            return GateGap(pool, cause, f"set controlPlaneServiceAccount: {controller.service_account} {APPLY_HINT}")
    if evidence.is_account_missing and not evidence.controllers:
        cause = f"the policy matches only ServiceAccount {account}, which does not exist"
        return GateGap(pool, cause, f"set controlPlaneServiceAccount {APPLY_HINT}")
    return None


def _annotation_gate_gap(pool: GatedPool, gate: AnnotationGate, evidence: GateEvidence) -> GateGap | None:
    """Return the gap of an annotation gate. Only some releases and forks write `etcd-leaving` before they act."""
    annotation_keys: set[str] = set()
    for machine_keys in evidence.annotation_keys_by_machine.values():
        annotation_keys.update(machine_keys)

    # Forks of a provider share its kind. A fork that needs a delete gate shows itself by its hook annotation.
    fix = "run a supported provider, and name it in controlPlaneProvider (docs/providers.md)"
    for fork in registry.adapters_for_kind(pool.kind):
        if isinstance(fork.gate, DeleteGate) and fork.gate.hook in annotation_keys:
            return GateGap(pool, "its provider deletes a Machine before it sets etcd-leaving", fix)

    oldest, first_unknown = gate.releases
    for controller in evidence.controllers:
        version = controller.version
        if version is None:
            continue
        if version < oldest:
            return _outdated_provider_gap(pool, installed=format_version(version), required=format_version(oldest))
        if version >= first_unknown:
            return GateGap(pool, f"provider {format_version(version)} is not known to set etcd-leaving first", fix)
    return None


def _outdated_provider_gap(pool: GatedPool, *, installed: str, required: str) -> GateGap:
    command = f"clusterctl upgrade apply --control-plane talos:v{required}"
    return GateGap(
        pool,
        cause=f"provider {installed} removes the etcd member before any API write and cannot be gated; {required} can",
        fix_message=UPGRADE_HINT,
        upgrade_message=f"Upgrade the Talos control-plane provider from {installed} to {required}: {command}",
    )

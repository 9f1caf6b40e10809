"""The reasons for which the admission policy lets a pool's machines go without a permit.

A pool whose removals the policy does not match is a gap. It is a fault unless it is intended, as for an exempt pool.
A command collects what it knows in a `GateEvidence`, and calls `find_gap` for each pool. Only the first gap is
returned. The causes are tried in this order:

1. The pool is meant to go without permits.
2. The policy is not in effect, or leaves out the cluster or the pool.
3. For a control plane: its provider is unclear, or its kind is not supported.
4. The provider cannot be gated, or its release or annotations do not fit its type of gate.
5. `controlPlaneProvider` names another provider. The policy ignores that key, but no run can roll out the pool.

A rejected dry run proves only that the policy is in effect. It must also match the request with which a controller
starts a removal, and for a control plane that request depends on the provider:

- An annotation gate rejects the `etcd-leaving` annotation, which the provider writes before it removes an etcd member.
- A delete gate rejects the DELETE of a Machine that has the provider's pre-terminate hook annotation.
"""

from collections.abc import Iterable

from guards.core.wording.phrases import join_truncated
from guards.kube.access import MACHINE_DEPLOYMENT
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.adapter import Adapter, DeleteGate
from guards.kube.capi.control_planes.identity import UNCLEAR_PROVIDER_HINT, find_foreign_hook
from guards.parameters import Scope
from guards.shared.canary import pool_key
from guards.shared.messages.cli_hints import INSTALL_HINT
from workflows.holding.evidence import APPLY_HINT, UPGRADE_HINT, GatedPool, GateEvidence, GateGap


def find_gap(pool: GatedPool, evidence: GateEvidence) -> GateGap | None:
    """Return why the gate cannot hold the pool, or None if nothing shows that."""
    key = pool_key(pool.scope, pool.name)
    policy = evidence.policy
    if pool.scope is Scope.WORKERS and pool.kind != MACHINE_DEPLOYMENT.name:
        return GateGap(pool, "only the workers of a MachineDeployment need permits")
    if evidence.exempt_pool_keys and key in evidence.exempt_pool_keys:
        return GateGap(pool, "it is exempt")

    if evidence.inactive_reason:
        fix = "restore the gate, or set enforce: false for this cluster"
        return GateGap(pool, evidence.inactive_reason, fix)
    if policy and not policy.selects_cluster:
        return GateGap(pool, "the admission policy does not list its cluster", f"run {INSTALL_HINT}")
    if policy and key in policy.exempt_pool_keys:
        cause = "the admission policy exempts it"
        if evidence.exempt_pool_keys is None:  # nothing shows that the exemption is unintended
            return GateGap(pool, cause)
        return GateGap(pool, cause, fix_message=f"run {INSTALL_HINT}")  # the configuration does not exempt it

    if pool.scope is Scope.CONTROL_PLANE:
        return _control_plane_gap(pool, evidence)
    return None


def _control_plane_gap(pool: GatedPool, evidence: GateEvidence) -> GateGap | None:
    """Return the gap of a control plane: first one of the provider itself, then a wrongly configured provider."""
    if evidence.provider_doubt:
        return GateGap(pool, evidence.provider_doubt, UNCLEAR_PROVIDER_HINT)

    misnamed = _misnamed_provider_gap(pool, evidence)
    if not pool.providers:
        return GateGap(pool, "its kind is not supported", misnamed.fix_message if misnamed else "")
    return _gap_under_every_provider(pool, _possible_providers(pool, evidence), evidence) or misnamed


def _misnamed_provider_gap(pool: GatedPool, evidence: GateEvidence) -> GateGap | None:
    candidates = pool.providers or (registry.OTHER_PROVIDER,)
    fitting = (*candidates, registry.ANY_PROVIDER) if pool.providers else candidates
    for provider in evidence.configured_providers:
        if provider in fitting:
            continue
        if evidence.configured_providers[0] in fitting:  # only the WorkflowTemplate is out of date
            cause, fix = f"the manifests were exported for {provider}", f"run {INSTALL_HINT}"
        else:
            cause = f"its provider is {' or '.join(candidates)}, but controlPlaneProvider is {provider}"
            fix = f"set controlPlaneProvider: {' or '.join(candidates)} {APPLY_HINT}"
        return GateGap(pool, cause, fix, is_about_runs=True)
    return None


def _possible_providers(pool: GatedPool, evidence: GateEvidence) -> tuple[str, ...]:
    """Return the providers that may run the pool. Under a gate, assume the named one, or that of its API version."""
    named = tuple(provider for provider in evidence.configured_providers[:1] if provider in pool.providers)
    if evidence.configured_providers or evidence.policy:
        return named or pool.providers[:1]
    return pool.providers


def _gap_under_every_provider(pool: GatedPool, providers: Iterable[str], evidence: GateEvidence) -> GateGap | None:
    """Return the gap under the first provider that may run the pool, or None if one of them would have no gap.

    A TalosControlPlane in git can fit several forks of the Talos provider. If no setting says which one is installed,
    a gap is proven only if the pool has one under each of them.
    """
    gaps = []
    for provider in providers:
        adapter = registry.adapter_for_provider(provider)
        if adapter is None:
            continue
        gap = _provider_gap(pool, adapter, evidence)
        if gap is None:
            return None
        gaps.append(gap)
    return gaps[0] if gaps else None


def _provider_gap(pool: GatedPool, adapter: Adapter, evidence: GateEvidence) -> GateGap | None:
    """Return the gap that the control plane has if the adapter's provider runs it."""
    if adapter.gate is None:
        return GateGap(pool, f"the provider {adapter.provider} cannot be gated", f"set enforce: false {APPLY_HINT}")
    if doubt := find_foreign_hook(adapter, evidence.annotation_keys_by_machine):
        return GateGap(pool, doubt, UNCLEAR_PROVIDER_HINT)
    if isinstance(adapter.gate, DeleteGate):
        return _delete_gate_gap(pool, adapter.gate.hook, evidence)
    return find_release_gap(pool, adapter, evidence)


def _delete_gate_gap(pool: GatedPool, hook: str, evidence: GateEvidence) -> GateGap | None:
    """Return the gap of a delete gate, which matches only Machines with the `hook`."""
    without_hook = [machine for machine, keys in evidence.annotation_keys_by_machine.items() if hook not in keys]
    if without_hook:
        fix = "run a release of the provider that sets it (docs/providers.md)"
        return GateGap(pool, f"the annotation {hook} is missing on {join_truncated(without_hook)}", fix)

    if evidence.policy and not evidence.policy.gates_deletes:
        cause = "the admission policy is from an earlier release, and may not match its provider"
        return GateGap(pool, cause, f"run {INSTALL_HINT}")
    return None


def find_release_gap(pool: GatedPool, adapter: Adapter, evidence: GateEvidence) -> GateGap | None:
    """Return the gap of a provider that is too old, or too new for an annotation gate.

    Only the known lines are sure to write `etcd-leaving` before they act.
    """
    component = adapter.component
    for version in filter(None, (controller.version for controller in evidence.controllers)):
        if required := component.required_upgrade(version):
            return _outdated_provider_gap(pool, installed=str(version), required=str(required))
        if component.is_newer(version.minor) and not isinstance(adapter.gate, DeleteGate):
            fix = "upgrade capi-rollout, or run a known release (docs/compatibility.md#known-releases)"
            return GateGap(pool, component.describe_unknown(version), fix, is_about_release=True)
    return None


def _outdated_provider_gap(pool: GatedPool, *, installed: str, required: str) -> GateGap:
    command = f"clusterctl upgrade apply --control-plane talos:v{required}"
    return GateGap(
        pool,
        cause=f"provider {installed} removes the etcd member before any API write and cannot be gated; {required} can",
        fix_message=UPGRADE_HINT,
        upgrade_message=f"Upgrade the Talos control-plane provider from {installed} to {required}: {command}",
        is_about_release=True,
    )

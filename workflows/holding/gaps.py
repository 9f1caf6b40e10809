"""The reasons for which the admission policy lets a pool's machines go without a permit.

A pool whose removals the policy does not match is a gap. It is a fault unless it is intended, as for an exempt pool.

A command collects what it knows in a `GateEvidence`, and calls `find_gap` for each pool. Only the first gap is
returned. The causes are tried in this order:

1. The pool is meant to go without permits.
2. The policy is not in effect, or leaves out the cluster or the pool.
3. For a control plane: `controlPlaneProvider` names the wrong provider, or the kind is not supported.
4. The provider cannot be gated, or the policy was exported for another one.
5. The provider's release, ServiceAccount or annotations do not fit its type of gate.
"""

from collections.abc import Iterable

from guards.kube.access import MACHINE_DEPLOYMENT
from guards.kube.capi.control_planes import registry
from guards.parameters import Scope
from guards.shared.canary import pool_key
from workflows.holding.evidence import APPLY_HINT, EXPORT_AGAIN_HINT, GatedPool, GateEvidence, GateGap
from workflows.holding.provider import provider_gap


def find_gap(pool: GatedPool, evidence: GateEvidence) -> GateGap | None:
    """Return why the gate cannot hold the pool, or None if nothing shows that."""
    key = pool_key(pool.scope, pool.name)
    policy = evidence.policy
    if pool.scope is Scope.WORKERS and pool.kind != MACHINE_DEPLOYMENT.name:
        return GateGap(pool, "only the workers of a MachineDeployment need permits")
    if evidence.exempt_pool_keys and key in evidence.exempt_pool_keys:
        return GateGap(pool, "it is exempt")

    if evidence.inactive_reason:
        return GateGap(
            pool, evidence.inactive_reason, fix_message="restore the gate, or set enforce: false for this cluster"
        )
    if policy and not policy.selects_cluster:
        return GateGap(pool, "the admission policy does not list its cluster", EXPORT_AGAIN_HINT)
    if policy and key in policy.exempt_pool_keys:
        cause = "the admission policy exempts it"
        if evidence.exempt_pool_keys is None:  # nothing shows that the exemption is unintended
            return GateGap(pool, cause)
        return GateGap(pool, cause, fix_message=EXPORT_AGAIN_HINT)  # the configuration does not exempt it

    if pool.scope is Scope.CONTROL_PLANE:
        return _control_plane_gap(pool, evidence)
    return None


def _control_plane_gap(pool: GatedPool, evidence: GateEvidence) -> GateGap | None:
    """Return the gap of a control plane: first a wrongly configured provider, then one of the provider itself."""
    candidates = pool.providers or (registry.OTHER_PROVIDER,)
    for provider in evidence.configured_providers:
        if provider in candidates:
            continue
        is_config_file_right = evidence.configured_providers[0] in candidates
        if is_config_file_right:  # only the WorkflowTemplate is out of date
            return GateGap(pool, f"the manifests were exported for {provider}", "run capi-rollout export, and apply")
        cause = f"its provider is {' or '.join(candidates)}, but controlPlaneProvider is {provider}"
        return GateGap(pool, cause, f"set controlPlaneProvider: {' or '.join(candidates)} {APPLY_HINT}")

    if not pool.providers:
        return GateGap(pool, "its kind is not supported")

    if evidence.configured_providers:
        return _gap_under_every_provider(pool, [evidence.configured_providers[0]], evidence)
    return _gap_under_every_provider(pool, candidates, evidence)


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
        gap = provider_gap(pool, adapter, evidence)
        if gap is None:
            return None
        gaps.append(gap)
    return gaps[0] if gaps else None

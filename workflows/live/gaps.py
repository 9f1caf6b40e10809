"""Find the pools of a live Cluster that its gate cannot hold.

An admission policy can be active and still miss a pool, for example if it was exported for another control-plane
provider. Such a pool is a gap. `workflows.holding` finds gaps from evidence: the policy, the Machines' annotations and
the provider's Deployment. This module reads the evidence with the operator's credentials, because a run's pods may not
read all of it.

The run parameters count as evidence only if they are the installed ones, or if the policy cannot be read.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from guards.core.model import Snapshot
from guards.kube.access import ANY_LABELS, CAPI_GROUP, MACHINE, MACHINE_DEPLOYMENT
from guards.kube.capi.control_planes import registry
from guards.kube.errors import KubeError, NotFound, NotServed
from guards.kube.fields import get_str
from guards.kube.ports import ManagementCluster
from guards.parameters import Parameters, Scope
from guards.shared.naming import CLUSTER_LABEL, policy_name
from workflows.holding.deployments import (
    DEPLOYMENT,
    describe_unknown_credentials,
    find_provider_deployments,
    read_controller,
)
from workflows.holding.evidence import GatedPool, GateEvidence, GateGap, collect_annotation_keys
from workflows.holding.gaps import find_gap
from workflows.holding.policy import POLICY, read_policy
from workflows.live.gate import exempt_deployment_names, is_gate_active

_MACHINE_POOL = "MachinePool"
_NO_NAMESPACE = ""  # for a cluster-scoped object, or to list all namespaces
_EVIDENCE_TTL = timedelta(minutes=5)
"""How long `watch` reuses the evidence. While a gap contradicts the config, it is read at every poll."""


@dataclass
class GapReader:
    """Reads the evidence for `find_gap` from the management cluster, and keeps it between polls."""

    cluster: ManagementCluster
    parameters: Parameters
    has_installed_parameters: bool  # they are the WorkflowTemplate's, and not local ones or defaults
    unreadable_sources: tuple[str, ...] = ()
    _evidence: GateEvidence | None = None
    _machine_pool_names: tuple[str, ...] = ()
    _read_at: datetime | None = None

    def find_gaps(self, snapshot: Snapshot) -> tuple[GateGap, ...]:
        """Return the pools that the gate does not hold. The caller must have checked that the policy is active."""
        is_fresh = self._read_at is not None and snapshot.taken_at - self._read_at < _EVIDENCE_TTL
        if self._evidence is None or not is_fresh:
            self._evidence = self._read_evidence(snapshot)
            self._read_at = snapshot.taken_at

        ungated_reasons = {}
        if _trusts_parameters(self._evidence):
            ungated_reasons = {(pool.kind, pool.name): pool.ungated_reason for pool in snapshot.pools}

        gaps = []
        for pool in self._all_pools(snapshot):
            if gap := find_gap(pool, self._evidence):
                gaps.append(gap)
            elif reason := ungated_reasons.get((pool.kind, pool.name)):  # the snapshot is newer than the evidence
                gaps.append(GateGap(pool, reason, "see docs/providers.md"))

        if any(gap.contradicts_config for gap in gaps):
            self._read_at = None  # so that the next poll sees a correction
        return tuple(gaps)

    def _all_pools(self, snapshot: Snapshot) -> Iterator[GatedPool]:
        """Yield every pool of the Cluster, including the unsupported and exempt ones that the snapshot omits."""
        control_plane = snapshot.cluster.control_plane_ref
        if control_plane and not snapshot.pools_in_scope(Scope.CONTROL_PLANE):
            providers = dict.fromkeys(adapter.provider for adapter in registry.adapters_for_kind(control_plane.kind))
            yield GatedPool(control_plane.kind, control_plane.name, Scope.CONTROL_PLANE, tuple(providers))
        for pool in snapshot.pools:
            pool_providers = (pool.provider,) if pool.provider else ()
            yield GatedPool(pool.kind, pool.name, pool.scope, pool_providers)
        for name in exempt_deployment_names(self.parameters):
            yield GatedPool(MACHINE_DEPLOYMENT.name, name, Scope.WORKERS)
        for name in self._machine_pool_names:
            yield GatedPool(_MACHINE_POOL, name, Scope.WORKERS)

    def _read_evidence(self, snapshot: Snapshot) -> GateEvidence:
        """Read the policy, the Machines and the provider's controller. A part that cannot be read is left out."""
        name, namespace = snapshot.cluster.name, snapshot.cluster.namespace
        cluster_selector = f"{CLUSTER_LABEL}={name}"
        self.unreadable_sources = ()

        evidence = self._read_policy_evidence(namespace, name)
        with self._tolerate_read_errors("MachinePools"):
            kind = self.cluster.discovered(CAPI_GROUP, _MACHINE_POOL)
            pools = self.cluster.list(kind, namespace, cluster_selector, lambda pool: get_str(pool, "metadata", "name"))
            self._machine_pool_names = tuple(pools)
        evidence = replace(evidence, provider_doubt="".join(pool.provider_doubt for pool in snapshot.pools))
        provider = self._choose_provider(snapshot, evidence)
        return self._with_provider_evidence(evidence, provider, namespace, cluster_selector)

    def _read_policy_evidence(self, namespace: str, name: str) -> GateEvidence:
        provider = self.parameters.control_plane_provider
        evidence = GateEvidence(configured_providers=(provider,), exempt_pool_keys=self.parameters.exempt)
        with self._tolerate_read_errors("the admission policy"):
            policy = read_policy(self.cluster.get(POLICY, _NO_NAMESPACE, policy_name(namespace)), name)
            if self.has_installed_parameters:
                evidence = replace(evidence, policy=policy)
            else:
                # Local parameters may differ from those that the policy was exported with, so ignore them.
                evidence = GateEvidence(policy=policy)
        return evidence

    def _choose_provider(self, snapshot: Snapshot, evidence: GateEvidence) -> str:
        """Return the configured control-plane provider. Prefer the detected one to none, or an untrusted one."""
        if not _trusts_parameters(evidence) or self.parameters.control_plane_provider == registry.ANY_PROVIDER:
            for pool in snapshot.pools:
                if pool.provider:
                    return pool.provider
        return self.parameters.control_plane_provider

    def _with_provider_evidence(
        self, evidence: GateEvidence, provider: str, namespace: str, cluster_selector: str
    ) -> GateEvidence:
        """Add what is known about a supported control-plane provider: its Machines and its controller."""
        adapter = registry.adapter_for_provider(provider)
        if adapter is None:
            return evidence

        with self._tolerate_read_errors("Machines"):
            machines = self.cluster.list(MACHINE, namespace, cluster_selector, dict)
            evidence = replace(evidence, annotation_keys_by_machine=collect_annotation_keys(machines))
        with self._tolerate_read_errors("the provider's Deployment"):
            all_deployments = self.cluster.list(DEPLOYMENT, _NO_NAMESPACE, ANY_LABELS, dict)
            deployments = find_provider_deployments(adapter, all_deployments, namespace)
            controllers = tuple(read_controller(deployment, adapter) for deployment in deployments)
            if credentials := describe_unknown_credentials(adapter, controllers):
                self.unreadable_sources += (credentials,)
            return replace(evidence, controllers=controllers)
        return evidence

    @contextmanager
    def _tolerate_read_errors(self, source: str) -> Iterator[None]:
        """Suppress the block's API errors, and record `source` as unreadable unless it simply does not exist."""
        try:
            yield
        except NotFound, NotServed:
            pass  # MachinePools are optional, and the probe reports a missing policy
        except KubeError:  # `brake` and `gate open` must work without this evidence
            self.unreadable_sources += (source,)


def _trusts_parameters(evidence: GateEvidence) -> bool:
    """Return whether the evidence includes the run parameters, and does not rest on the policy alone."""
    return bool(evidence.configured_providers)


def mark_ungated_pools(snapshot: Snapshot, gaps: tuple[GateGap, ...]) -> Snapshot:
    """Mark the pools that escape the gate, so that no rule counts on their being held, and the brake covers them."""
    if not is_gate_active(snapshot):
        return snapshot
    causes = {(gap.pool.kind, gap.pool.name): gap.cause for gap in gaps if gap.contradicts_config}
    pools = []
    for pool in snapshot.pools:
        cause = causes.get((pool.kind, pool.name), "")  # a pool that the gate holds has none
        pools.append(replace(pool, ungated_reason=cause))
    return replace(snapshot, pools=tuple(pools))

"""Maintain the Lease that triggers the CapiRolloutNeedsAttention alert.

A Lease is used because kube-state-metrics exports Leases without configuration.
"""

from datetime import datetime

from guards.kube.access import LEASE
from guards.kube.errors import NotFound
from guards.kube.ports import ManagementCluster, Object
from guards.parameters import Parameters
from guards.shared.naming import attention_lease_name


def publish_needs_attention(cluster: ManagementCluster, parameters: Parameters, since: datetime | None) -> None:
    """Store the time at which the run began waiting for an operator, so that a Prometheus alert can fire.

    The time goes into the `renewTime` of a separate Lease, and is cleared if `since` is None. Raises KubeError.
    """
    namespace = parameters.cluster_namespace
    name = attention_lease_name(parameters.cluster_name)
    spec: Object = {"renewTime": f"{since:%Y-%m-%dT%H:%M:%S.%fZ}"} if since else {}

    try:
        stored = cluster.get(LEASE, namespace, name)
    except NotFound:
        if since:
            lease = {
                "apiVersion": f"{LEASE.group}/{LEASE.versions[0]}",
                "kind": LEASE.name,
                "metadata": {"name": name, "namespace": namespace},
                "spec": spec,
            }
            cluster.create(LEASE, namespace, lease)
        return

    if (stored.get("spec") or {}) != spec:
        cluster.update(LEASE, namespace, stored | {"spec": spec})

"""The permissions that the simulated API server grants to a run: those of the Roles that `export` writes."""

from functools import partial

from guards.kube.access import CONTROL_PLANE_GROUP, EVENT, INFRA_GROUP, READ_VERBS, Kind
from guards.kube.rbac import RbacRule, cluster_rbac_rules, rbac_rules_for
from guards.shared.naming import attention_lease_name, lease_name, permit_name
from guards.simulator.state import COMMUNITY, KUBEADM
from guards.simulator.world import World

INFRASTRUCTURE_MACHINES = ((INFRA_GROUP, "metalmachines"),)
"""The API group and the resource name of the simulated infrastructure machines."""
KUBEADM_CONTROL_PLANE = Kind("KubeadmControlPlane", CONTROL_PLANE_GROUP, "kubeadmcontrolplanes", ("v1beta2", "v1beta1"))


def cluster_namespace_rules(world: World, provider: str, *, remediator: bool) -> tuple[RbacRule, ...]:
    """Return the rules of the Role in the Cluster's namespace.

    `provider` is the `controlPlaneProvider` for which the Role was exported. If `remediator` is true, the run uses the
    ServiceAccount that may also delete Machines.
    """
    leases = tuple(lease_name(cluster.name) for cluster in world.records_of_kind("Cluster"))
    permits: tuple[str, ...] = ()
    if world.enforce:
        leases += (attention_lease_name(world.cluster.name),)
        permits = (permit_name(world.cluster.name),)

    build_rules = partial(cluster_rbac_rules, INFRASTRUCTURE_MACHINES, leases, remediator=remediator, permits=permits)
    if provider == KUBEADM:
        return build_rules(providers=(KUBEADM_CONTROL_PLANE,))
    if provider == COMMUNITY:
        return build_rules() + rbac_rules_for((EVENT,), READ_VERBS)  # this provider reports a held deletion in an Event
    return build_rules()

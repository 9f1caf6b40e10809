"""The gate's rules for a control plane. They hold every supported provider, wherever it is installed.

A provider begins a removal in one of three ways: it annotates the Machine as leaving etcd, it starts an in-place
update, or it deletes the Machine. Only the DELETE is a request that people send too. A provider's account can have
any name, so the policy lists the few ServiceAccounts that are no provider. `validations` explains the notation.
"""

from guards.kube.capi.control_planes.adapter import DeleteGate
from guards.kube.capi.control_planes.registry import ADAPTERS, KINDS
from guards.shared.naming import ETCD_LEAVING, UPDATE_IN_PROGRESS
from workflows.manifests.metadata import REMEDIATOR_ACCOUNT

DELETE_FOR_MOVE_ANNOTATION = "clusterctl.cluster.x-k8s.io/delete-for-move"
"""The annotation that `clusterctl move` sets on an object before it deletes it from the source cluster."""
CLEANUP_USERS = [
    "system:serviceaccount:kube-system:generic-garbage-collector",
    "system:serviceaccount:kube-system:namespace-controller",
]
"""The controllers of Kubernetes that delete an object because its owner or its Namespace is being deleted."""

START_NEEDS_PERMIT = """\
// A control-plane machine needs a permit to leave etcd or to start an in-place update.
request.operation != 'UPDATE'
|| !variables.startsUpdate && !variables.leavesEtcd || variables.open || size(variables.permits) > 0"""

DELETE_NEEDS_PERMIT = """\
// A provider that removes a control-plane machine by deleting it needs a permit. People and health checks do not.
request.operation != 'DELETE' || !variables.providerDeletes || variables.open || size(variables.permits) > 0
// `submit --replace` may run as a ServiceAccount. Unlike a provider, it sends the Machine's UID with its DELETE.
|| params.?status.?goAheads.orValue([]).exists(p, !has(p.revokedAt) && p.uid == oldObject.metadata.uid
  && p.uid == request.?options.?preconditions.?uid.orValue(''))"""

NOT_BORN_LEAVING = {
    "expression": """\
// The provider would find its annotation in place, and remove the machine without a write that the gate could reject.
request.operation != 'CREATE' || !variables.leavesEtcd || variables.open""",
    "message": (
        f"held by capi-rollout: a Machine with the annotation {ETCD_LEAVING} could be removed without a permit."
        " Remove that annotation from the Machine, or from the template that sets it"
    ),
    "reason": "Forbidden",
}


def build_variables(run_namespace: str) -> dict[str, str]:
    """Return the variables of these rules, for the runs in this namespace."""
    hooks = sorted({adapter.gate.hook for adapter in ADAPTERS if isinstance(adapter.gate, DeleteGate)})
    no_providers = [*CLEANUP_USERS, f"system:serviceaccount:{run_namespace}:{REMEDIATOR_ACCOUNT}"]
    return {
        "leavesEtcd": f"""\
// The first write by which Sidero Labs' provider removes a control-plane machine.
request.kind.kind == 'Machine'
&& object.metadata.?annotations[?'{ETCD_LEAVING}'].orValue('') == 'true'
&& (request.operation == 'CREATE' || oldObject.metadata.?annotations[?'{ETCD_LEAVING}'].orValue('') != 'true')""",
        "startsUpdate": f"""\
// A control-plane provider's first write of an in-place update. Workers are held at their MachineSet.
variables.pools.exists(pool, pool.split('/')[0] in {list(KINDS)})
&& object.metadata.?annotations[?'{UPDATE_IN_PROGRESS}'].hasValue()
&& !oldObject.metadata.?annotations[?'{UPDATE_IN_PROGRESS}'].hasValue()""",
        "remediating": """\
// A MachineHealthCheck has handed the Machine to its owner. At v1beta1 the conditions are below status.v1beta2.
['HealthCheckSucceeded', 'OwnerRemediated'].all(name,
  oldObject.?status.?v1beta2.?conditions.orValue(oldObject.?status.?conditions.orValue([]))
    .exists(c, c.type == name && c.status == 'False'))""",
        "providerDeletes": f"""\
// Any ServiceAccount may be the provider's. A provider takes its hook away before it deletes a whole control plane.
request.userInfo.username.startsWith('system:serviceaccount:') && !(request.userInfo.username in {no_providers})
&& {hooks}.exists(hook, hook in oldObject.metadata.?annotations.orValue({{}}))
&& !('{DELETE_FOR_MOVE_ANNOTATION}' in oldObject.metadata.?annotations.orValue({{}})) && !variables.remediating""",
    }

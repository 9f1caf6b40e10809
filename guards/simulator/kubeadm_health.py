"""How the KubeadmControlPlane controller judges the static pods and the etcd member of one Machine.

Source: cluster-api v1.14.2, controlplane/kubeadm/pkg/workload_cluster_conditions.go. A name in parentheses at the end
of a docstring is the Go function that is simulated.
"""

from guards.simulator.conditions import ETCD_POD_HEALTHY, NODE_LABELS_SET, STATIC_POD_CONDITIONS, ConditionValue
from guards.simulator.node_conditions import describe_awaited_node
from guards.simulator.records import MachineRecord
from guards.simulator.state import ClusterState

DELETING = ConditionValue("False", "Deleting", "Machine is deleting")


def static_pod_conditions(machine: MachineRecord) -> dict[str, ConditionValue]:
    """Return the conditions of the static pods and of the Node's labels (UpdateStaticPodConditions).

    A Node that is NotReady does not affect them. They are Unknown only if the kubelet is silent.
    """
    node = machine.node
    all_types = (NODE_LABELS_SET, *STATIC_POD_CONDITIONS)
    labels_set = {NODE_LABELS_SET: ConditionValue("True", "Set")}
    if machine.deleted:
        conditions = dict.fromkeys(all_types, DELETING)
        if node is not None and machine.has_node_ref and not node.removed:
            conditions.update(labels_set)
        return conditions

    if node is None or not machine.has_node_ref:
        return dict.fromkeys(all_types, _inspection_failed(describe_awaited_node(machine)))
    if node.removed:
        return dict.fromkeys(all_types, _inspection_failed(f"Node {node.name} does not exist"))
    if node.status == "Unknown":
        return dict.fromkeys(all_types, _inspection_failed(f"Node {node.name} is unreachable"))
    if node.is_offline:
        return {}  # nothing updates the status of the pods until Kubernetes notices the silence

    if not machine.has_finished_boot:
        starting = ConditionValue("False", "Provisioning", "Waiting for startup or readiness probes")
        return labels_set | dict.fromkeys(STATIC_POD_CONDITIONS, starting)

    running = ConditionValue("True", "Running")
    conditions = labels_set | dict.fromkeys(STATIC_POD_CONDITIONS, running)
    if machine.etcd_stopped:
        conditions[ETCD_POD_HEALTHY] = ConditionValue("False", "Failed", "CrashLoopBackOff")
    return conditions


def etcd_member_condition(world: ClusterState, machine: MachineRecord) -> ConditionValue:
    """Return EtcdMemberHealthy (updateManagedEtcdConditions, compareMachinesAndMembers).

    The controller asks one member for the list of all. So a voter counts as healthy even if it is down.
    """
    member = world.etcd.member_of(machine)
    if machine.has_node_ref and member is None and world.etcd.has_quorum:
        return ConditionValue("False", "NotHealthy", f"Etcd doesn't have an etcd member for Node {machine.node_seen}")
    if machine.deleted:
        return DELETING
    if not machine.has_node_ref:
        return _inspection_failed(describe_awaited_node(machine))
    if member is None or not world.etcd.has_quorum:
        return _inspection_failed("Failed to get etcd members: context deadline exceeded")
    if member.is_learner:
        return ConditionValue("False", "NotHealthy", "Waiting for learner etcd member to be promoted")

    # An alarm reads like `NOSPACE of member 1a2b`.
    alarms = [alarm.split()[0] for alarm in world.etcd.alarms if alarm.endswith(f" {member.id:x}")]
    if alarms:
        return ConditionValue("False", "NotHealthy", f"Etcd reports alarms: {', '.join(alarms)}")
    return ConditionValue("True", "Healthy")


def _inspection_failed(message: str) -> ConditionValue:
    return ConditionValue("Unknown", "InspectionFailed", message)

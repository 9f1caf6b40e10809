"""The conditions that Cluster API's Machine controller (v1.14) writes, with its reasons and messages.

Source: cluster-api v1.14, core/reconcilers/machine/machine_controller_status.go.
"""

from datetime import datetime, timedelta

from guards.simulator.records import Condition, MachineRecord, Node

Verdict = tuple[str, str, str]
"""A condition's status, reason and message."""

PRE_TERMINATE_HOOK = "pre-terminate.delete.hook.machine.cluster.x-k8s.io"
"""Prefix of annotations that block a deletion after the drain until their owner removes them."""
MIN_READY = "WaitingForMinReadySeconds"
HELD = "WaitingForPreTerminateHook"
WIPING = "WaitingForInfrastructureDeletion"

NODE_LABELS, ETCD_POD, ETCD_MEMBER = "NodeKubeadmLabelsAndTaintsSet", "EtcdPodHealthy", "EtcdMemberHealthy"
STATIC_PODS = ("APIServerPodHealthy", "ControllerManagerPodHealthy", "SchedulerPodHealthy", ETCD_POD)
KUBEADM_GATES = (NODE_LABELS, *STATIC_PODS, ETCD_MEMBER)
"""The conditions that a KubeadmControlPlane writes on its Machines, and lists as their readiness gates."""
NOT_REPORTED = ("Unknown", "NotYetReported", "Condition not yet reported")

DELETION_OVERDUE = timedelta(minutes=15)
"""Time after which the Ready condition's message reports a deletion as slow."""


def machine_conditions(machine: MachineRecord, now: datetime, node: tuple[Verdict, Verdict]) -> dict[str, Verdict]:
    """Return all conditions of one machine. `node` holds the values for NodeReady and NodeHealthy."""
    found: dict[str, Verdict] = {
        "Deleting": _deleting(machine),
        "Updating": _updating(machine),
        "BootstrapConfigReady": _bootstrap(machine),
        "InfrastructureReady": _infrastructure(machine),
        "Paused": ("False", "NotPaused", ""),
    }
    found["NodeReady"], found["NodeHealthy"] = node
    if machine.pool.scope == "workers":
        found["UpToDate"] = up_to_date(machine)
    else:
        found |= _written_by_kubeadm(machine)
    ready = found["Ready"] = _ready(machine, found, now)
    found["Available"] = ("True", "Available", "") if ready[0] == "True" else ("False", "NotReady", "")
    since = machine.conditions["Ready"].since if machine.ready() else now
    if ready[0] == "True" and machine.pool.min_ready and (now - since).total_seconds() < machine.pool.min_ready:
        found["Available"] = ("False", MIN_READY, "")
    return found


def readiness_gates(machine: MachineRecord) -> tuple[str, ...]:
    """Return the further conditions that must be True for the Machine to be Ready."""
    return KUBEADM_GATES if machine.pool.kind == "KubeadmControlPlane" else ()


def _written_by_kubeadm(machine: MachineRecord) -> dict[str, Verdict]:
    """Return the conditions that a KubeadmControlPlane has written, which the Machine controller leaves alone."""
    found = {type_: machine.conditions.get(type_) for type_ in ("UpToDate", *readiness_gates(machine))}
    return {type_: (each.status, each.reason, each.message) for type_, each in found.items() if each}


def transition(old: dict[str, Condition], verdicts: dict[str, Verdict], now: datetime) -> dict[str, Condition]:
    """Return the updated conditions, keeping the transition time of those whose status is unchanged."""
    new = {}
    for type_, (status, reason, message) in verdicts.items():
        before = old.get(type_)
        since = before.since if before and before.status == status else now
        new[type_] = Condition(status, reason, message, since)
    return new


def hooks(machine: MachineRecord) -> list[str]:
    """Return the pre-terminate hook annotations that block the machine's deletion."""
    return sorted(key for key in machine.annotations if key.startswith(PRE_TERMINATE_HOOK))


def _deleting(machine: MachineRecord) -> Verdict:
    if not machine.deleting:
        return "False", "NotDeleting", ""
    if machine.deleting == "DrainingNode":
        node = machine.node.name if machine.node else ""
        return "True", "DrainingNode", f"Drain not completed yet (Node {node})"
    if machine.deleting == HELD:
        return "True", HELD, f"Waiting for pre-terminate hooks to succeed (hooks: {','.join(hooks(machine))})"
    if machine.deleting == WIPING:
        return "True", WIPING, f"Waiting for {machine.infrastructure.kind} to be deleted"
    return "True", machine.deleting, ""


def _updating(machine: MachineRecord) -> Verdict:
    if machine.updating == "InPlaceUpdateFailed":
        return "True", machine.updating, "UpdateMachine hook failed: please check controller logs for errors"
    if machine.updating:
        return "True", machine.updating, "In-place update in progress: applying the configuration"
    return "False", "NotUpdating", ""


def _bootstrap(machine: MachineRecord) -> Verdict:
    if machine.infrastructure_gone:
        return "False", "Deleted", f"{machine.config.kind} has been deleted"
    if machine.bootstrap_ready:
        return "True", "Ready", ""
    return "False", "NotReady", f"{machine.config.kind} status.initialization.dataSecretCreated is false"


def _infrastructure(machine: MachineRecord) -> Verdict:
    if machine.infrastructure_gone:
        return "False", "Deleted", "MetalMachine has been deleted"
    if machine.infrastructure_fault:
        return "False", "NotReady", machine.infrastructure_fault
    if machine.infrastructure_ready:
        return "True", "Ready", ""
    return "False", "NotReady", "MetalMachine status.initialization.provisioned is false"


def connection_down(probed_at: datetime) -> tuple[Verdict, Verdict]:
    """Return NodeReady and NodeHealthy for when Cluster API considers the workload API unreachable."""
    down = ("Unknown", "ConnectionDown", f"Last successful probe at {probed_at:%Y-%m-%dT%H:%M:%SZ}")
    return down, down


def kept(machine: MachineRecord) -> tuple[Verdict, Verdict] | None:
    """Return the NodeReady and NodeHealthy conditions that the Machine already has, or None if either is missing."""
    ready, healthy = machine.conditions.get("NodeReady"), machine.conditions.get("NodeHealthy")
    if ready is None or healthy is None:
        return None
    return (ready.status, ready.reason, ready.message), (healthy.status, healthy.reason, healthy.message)


def node_verdicts(machine: MachineRecord) -> tuple[Verdict, Verdict]:
    """Return NodeReady and NodeHealthy, derived from the Node in the workload cluster."""
    node = machine.node
    if node is not None and not node.removed:
        return _node_ready(node), _node_healthy(node)
    missing = _node_missing(machine)
    return missing, missing


def _node_missing(machine: MachineRecord) -> Verdict:
    if machine.node is not None and machine.deleted:
        return "False", "NodeDeleted", f"Node {machine.node.name} has been deleted"
    if machine.node is not None:
        return "False", "NodeDeleted", f"Node {machine.node.name} has been deleted while the Machine still exists"
    if machine.deleted:
        return "Unknown", "NodeDoesNotExist", "Node does not exist"
    return "Unknown", "InspectionFailed", awaited_node(machine)


def awaited_node(machine: MachineRecord) -> str:
    """Return the message for a Machine that has no Node yet."""
    if machine.infrastructure_ready:
        return f"Waiting for a Node with spec.providerID {provider_id(machine)} to exist"
    return "Waiting for MetalMachine to report spec.providerID"


def _node_ready(node: Node) -> Verdict:
    if node.status == "True":
        return "True", "NodeReady", ""
    reason = "NodeNotReady" if node.status == "False" else "NodeReadyUnknown"
    return node.status, reason, f"* Node.Ready: {node.message}"


def _node_healthy(node: Node) -> Verdict:
    if node.status == "True" and node.pressure:
        return "False", "NodeNotHealthy", "* Node.DiskPressure: kubelet has disk pressure"
    if node.status == "True":
        return "True", "NodeHealthy", ""
    if node.status == "False":
        return "False", "NodeNotHealthy", f"* Node.Ready: {node.message}"
    return "Unknown", "NodeHealthyUnknown", f"* Node.AllConditions: {node.message}"


def up_to_date(machine: MachineRecord) -> Verdict:
    wanted, has = machine.pool.template, machine.template
    differences = []
    if wanted.version != has.version:
        differences.append(f"* Version {has.version}, {wanted.version} required")
    if wanted.config != has.config:
        differences.append(f"* {machine.config.kind} is not up-to-date")
    if wanted.infrastructure != has.infrastructure:
        differences.append("* MetalMachine is not up-to-date")
    return ("False", "NotUpToDate", "\n".join(differences)) if differences else ("True", "UpToDate", "")


def _ready(machine: MachineRecord, found: dict[str, Verdict], now: datetime) -> Verdict:
    issues: list[str] = []
    unknown: list[str] = []
    if found["Deleting"][0] == "True":
        issues.append(f"* Deleting: {_deletion_summary(machine, now)}")
    if found["Updating"][0] == "True":
        issues.append(f"* Updating: {found['Updating'][2]}")
    for type_ in ("BootstrapConfigReady", "InfrastructureReady", "NodeHealthy"):
        status, reason, message = found[type_]
        tolerated = machine.deleted and reason in ("Deleted", "NodeDeleted", "NodeDoesNotExist")
        if status == "True" or tolerated:
            continue
        line = f"* {type_}:\n  {message}" if message.startswith("*") else f"* {type_}: {message}"
        (issues if status == "False" else unknown).append(line)
    gates = {type_: found.get(type_, NOT_REPORTED) for type_ in readiness_gates(machine)}
    for status, lines in (("False", issues), ("Unknown", unknown)):
        lines += component_lines({type_: gate[2] for type_, gate in gates.items() if gate[0] == status})
    if issues:
        return "False", "NotReady", "\n".join(issues + unknown)
    return ("Unknown", "ReadyUnknown", "\n".join(unknown)) if unknown else ("True", "Ready", "")


def component_lines(messages: dict[str, str]) -> list[str]:
    """Return a line for each condition's message. The static pods share one line if all have the same message."""
    pods = {messages.get(type_) for type_ in STATIC_PODS}
    if len(pods) == 1:
        messages = {"Control plane components" if key in STATIC_PODS else key: text for key, text in messages.items()}
    return [f"* {name}: {text}" for name, text in messages.items()]


def _deletion_summary(machine: MachineRecord, now: datetime) -> str:
    overdue = machine.deleted is not None and now - machine.deleted > DELETION_OVERDUE
    since = " since more than 15m" if overdue else ""
    return f"Machine deletion in progress{since}, stage: {machine.deleting}"


def provider_id(machine: MachineRecord) -> str:
    return f"sidero://{machine.host or machine.infrastructure.uid}"

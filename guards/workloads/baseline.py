"""Read a Node's baseline: the workloads that work on it now, and so must work again after its replacement.

Pods do not survive a drain, so the baseline lists their owners. For each owner it records how many pods are
Ready, and which of the Node's labels and resources they need. It also has what the Node offers, and the node tests
that it has passed.

What is expected afterwards depends on the owner, and `Workload.required_ready_count` holds the number of pods:

- A Job, or another owner whose pod is not recreated, needs only the Node's labels and resources.
- A DaemonSet needs one pod on the successor, unless it selects only the old Node.
- A static pod must run on the successor too.
- Any other owner needs as many working pods as it has now.
"""

from dataclasses import replace
from datetime import timedelta

from guards.core.workloads import STATIC_POD, Workload, WorkloadBaseline
from guards.workloads.controllers import CONTROLLER_KINDS, DAEMON_SET, Controller
from guards.workloads.needs import HOSTNAME_LABEL, NodeCapabilities, NodeRequirements, label_key
from guards.workloads.node_tests import NodeTestReader
from guards.workloads.offers import with_offer
from guards.workloads.pods import Pod, controller_of_owner
from guards.workloads.reader import WorkloadView, pods_of_controller, pods_of_controller_on, pods_of_owner

_MAX_WORKLOADS = 250
"""The most workloads in one baseline. It is stored in the Lease and the RolloutPermit, whose sizes are limited."""
_MAX_REPLICAS_TO_LIST = 50
"""The largest workload whose pods are all listed. That many pods fit into one response."""
_MAX_CLAIMS = 10
"""The most claims that are stored for one owner. Any one of them shows that its pod is missing."""
_MIN_READY_TIME = timedelta(seconds=10)
"""How long a pod must have been Ready to count as working. A newer pod may be about to crash."""


def read_node_baseline(view: WorkloadView, node_name: str, *, tests_nodes: bool = False) -> WorkloadBaseline:
    """Return the Node's baseline, with the static pods and the DaemonSets first."""
    outcomes = NodeTestReader(view).read(node_name) if tests_nodes else {}
    node = view.with_drivers(view.node(node_name))
    pods_by_owner: dict[tuple[str, str, str], list[Pod]] = {}
    for pod in view.pods_on(node_name):
        if _is_reliably_ready(pod):
            owner = (pod.namespace, pod.owner_kind, pod.owner_name)
            pods_by_owner.setdefault(owner, []).append(pod)

    # During an update, a Deployment has pods of two ReplicaSets, but it must be recorded only once.
    workloads_by_name: dict[str, Workload] = {}
    for pods in pods_by_owner.values():
        workload = _build_workload(view, node, pods)
        if workload is None:
            continue
        if usual_runs := [pod.usual_run for pod in pods if pod.usual_run]:
            workload = replace(workload, usual_run_seconds=int(min(usual_runs).total_seconds()))
        name = str(workload)
        if name in workloads_by_name:
            workload = _merge_requirements(workload, workloads_by_name[name])
        workloads_by_name[name] = workload

    workloads = sorted(
        workloads_by_name.values(),
        key=lambda workload: (workload.kind != STATIC_POD, workload.kind != DAEMON_SET, str(workload)),
    )
    baseline = WorkloadBaseline(
        node_name=node_name,
        hostname=node.hostname,
        read_at=view.now.replace(microsecond=0),
        workloads=tuple(workloads[:_MAX_WORKLOADS]),
        omitted_count=len(workloads[_MAX_WORKLOADS:]),
        passed_tests=tuple(test.value for test, outcome in outcomes.items() if outcome.works),
        flapping_tests=tuple(test.value for test, outcome in outcomes.items() if outcome.flaps),
    )
    return with_offer(baseline, node)


def _is_reliably_ready(pod: Pod) -> bool:
    if not pod.is_healthy:
        return False
    if pod.ready_duration is None:  # it is Ready, but does not say since when
        return True
    # If the Node's clock is ahead, `ready_duration` is negative. Such a pod must not be left out of the baseline.
    return abs(pod.ready_duration) >= _MIN_READY_TIME


def _build_workload(view: WorkloadView, node: NodeCapabilities, pods: list[Pod]) -> Workload | None:
    """Return what is expected of the owner of these pods, or None if nothing is."""
    requirements = NodeRequirements()
    for pod in pods:
        requirements |= pod.node_requirements

    # One pod represents the owner: a long-running one, if there is any.
    pod = max(pods, key=lambda pod: pod.is_recreated_on_eviction)
    workload = Workload(kind=pod.owner_kind, namespace=pod.namespace, name=pod.owner_name)
    if pod.owner_kind == STATIC_POD:
        return replace(workload, required_ready_count=1) if pod.is_recreated_on_eviction else None

    workload = _with_requirements(workload, requirements, node)
    if not pod.is_recreated_on_eviction:
        # A pod such as a Job's need not come back, but its next run needs the same labels and resources.
        if workload.required_node_labels or workload.extended_resource_names:
            return workload
        return None

    # The controller can differ from the direct owner: for the pod of a ReplicaSet, it is the Deployment.
    controller_kind, controller_name = controller_of_owner(pod.owner_kind, pod.owner_name)
    if controller_kind in CONTROLLER_KINDS:
        controller = view.controller(controller_kind, pod.namespace, controller_name)
        if controller and controller.owns(pod):
            return _build_controller_workload(view, node, controller, requirements)
    if pod.owner_kind in CONTROLLER_KINDS:
        return None  # its controller has been deleted

    # The run cannot read any other kind of owner, such as an operator's resource, so it counts the pods.
    selector = _owner_selector(pod)
    owned_pods = pods_of_owner(view, workload.kind, workload.namespace, workload.name, selector)
    ready_count = sum(map(_is_reliably_ready, owned_pods))
    claim_names = {name for each in pods if each.is_recreated_on_eviction for name in each.claim_names}
    return replace(
        workload,
        required_ready_count=ready_count,
        previously_broken_count=len(owned_pods) - ready_count,
        pod_selector=selector,
        claim_names=tuple(sorted(claim_names)[:_MAX_CLAIMS]),
    )


def _build_controller_workload(
    view: WorkloadView, node: NodeCapabilities, controller: Controller, requirements: NodeRequirements
) -> Workload:
    """Return the baseline entry for a DaemonSet, Deployment or StatefulSet."""
    if controller.kind == DAEMON_SET:
        # Kubernetes replaces the node affinity of a DaemonSet's pod, so only the template has the original.
        requirements |= controller.node_requirements
        selects_by_name = controller.node_requirements.selects_node_by_name(node.name)
        is_for_this_node_only = selects_by_name or _is_tied_to_node(node, requirements)
        required_count = 0 if is_for_this_node_only else 1  # the number of its pods that the successor must have
        broken_count = 0
    else:
        required_count = _count_working_replicas(view, node, controller)
        broken_count = max(controller.replicas - required_count, 0)

    workload = Workload(
        kind=controller.kind,
        namespace=controller.namespace,
        name=controller.name,
        required_ready_count=required_count,
        previously_broken_count=broken_count,
        node_selection_hash=controller.scheduling_digest,
    )
    return _with_requirements(workload, requirements, node)


def _count_working_replicas(view: WorkloadView, node: NodeCapabilities, controller: Controller) -> int:
    """Count the controller's replicas that work now. The result is at least 1.

    The controller's status counts a pod as Ready between two crashes, so such pods are subtracted. For a large
    workload, only the pods on this Node are examined.
    """
    if 1 < controller.replicas <= _MAX_REPLICAS_TO_LIST:  # a single replica is on this Node anyway
        pods = pods_of_controller(view, controller)
    else:
        pods = pods_of_controller_on(view, controller, node.name)

    ready_count = controller.ready_replicas
    for pod in pods:
        is_reported_ready = pod.ready_duration is not None
        if is_reported_ready and not _is_reliably_ready(pod):
            ready_count -= 1
    ready_count = min(ready_count, controller.replicas)  # the extra pods of a rolling update need not come back
    return max(ready_count, 1)  # the pod on this Node works, even if the status lags


def _is_tied_to_node(node: NodeCapabilities, requirements: NodeRequirements) -> bool:
    """Return whether a required label has a value that the Node's successor is not expected to have."""
    for label in requirements.labels:
        requires_value = "=" in label  # a required label is written as `key` or `key=value`
        if requires_value and node.has_label(label) and node.is_volatile_label(label_key(label)):
            return True
    return False


def _with_requirements(workload: Workload, requirements: NodeRequirements, node: NodeCapabilities) -> Workload:
    """Return the workload with the labels and resources that it needs and that the Node has.

    If a label's value changes with every replacement, as a serial number does, only its key is recorded.
    """
    labels = set()
    for label in requirements.labels:
        key = label_key(label)
        if key != HOSTNAME_LABEL and node.has_label(label):
            labels.add(key if node.is_volatile_label(key) else label)

    resources = requirements.resource_names & node.resource_names
    return replace(
        workload, required_node_labels=tuple(sorted(labels)), extended_resource_names=tuple(sorted(resources))
    )


def _merge_requirements(workload: Workload, other: Workload) -> Workload:
    """Return the workload with the labels and resources of both entries."""
    labels = sorted({*workload.required_node_labels, *other.required_node_labels})
    resources = sorted({*workload.extended_resource_names, *other.extended_resource_names})
    return replace(workload, required_node_labels=tuple(labels), extended_resource_names=tuple(resources))


def _owner_selector(pod: Pod) -> str:
    """Return a selector for the label that names the pod's owner, or "". Operators usually set one."""
    for key, value in sorted(pod.labels.items()):
        if value == pod.owner_name:
            return f"{key}={value}"
    return ""

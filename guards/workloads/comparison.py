"""Compare the cluster with a baseline, and report what worked before a replacement and does not work now.

The new Node itself can fail a node test that the old one passed, or lack something that the old one offered (`offers`).
A workload can regress in two ways: a DaemonSet or a static pod does not work on the new Node, or a workload has fewer
Ready pods than before.

A `Workload` is an entry of the baseline, and so describes the past. A `Controller` is the DaemonSet, Deployment or
StatefulSet as it is now. The *successor* is the new Node.

`find_regressions` takes each workload through these steps (`_check_workload`):

1. Find its controller. If that is gone or served only the old Node, look for new ones that may have taken its place.
   One that an operator has left behind for a former Node stands for the successor's own, if there is any.
2. Check its pods: the one on the successor for a DaemonSet, and otherwise how many work in the whole cluster.

A static pod, and any other kind of owner, such as a Job, is judged without a `Controller`.
"""

from collections.abc import Callable, Iterable, Iterator, Set
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import islice

from guards.core.workloads import (
    MAX_REGRESSIONS,
    STATIC_POD,
    BaselineComparison,
    Regression,
    Workload,
    WorkloadBaseline,
)
from guards.shared.workload_waivers import for_any_node, is_workload_waived, without_node
from guards.storage.unguarded.policy import VolumePolicy
from guards.workloads import messages
from guards.workloads.claims import find_stranded_claims, find_unused_claims
from guards.workloads.controllers import CONTROLLER_KINDS, DAEMON_SET, DEPLOYMENT, Controller
from guards.workloads.demand import Need, read_cluster_needs
from guards.workloads.needs import NodeCapabilities, NodeRequirements, label_key
from guards.workloads.node_tests import NodeHistory
from guards.workloads.node_verdicts import find_failed_tests
from guards.workloads.offers import find_losses, predecessor_of
from guards.workloads.pods import Pod
from guards.workloads.reader import (
    WorkloadView,
    pods_of_controller,
    pods_of_controller_on,
    pods_of_owner,
    static_pods_on,
)


@dataclass(frozen=True, slots=True)
class _Context:
    """The inputs of one comparison."""

    view: WorkloadView
    baseline: WorkloadBaseline
    successor: NodeCapabilities
    policy: VolumePolicy
    failed_tests: list[Regression]
    cluster_needs: Callable[[], Iterable[Need]]
    controllers: dict[Workload, list[Controller]] = field(default_factory=dict)  # the cache of `_find_controllers`

    @property
    def node_names(self) -> tuple[str, ...]:
        """The names and hostnames of the old and the new Node."""
        return self.baseline.node_name, self.baseline.hostname, self.successor.name, self.successor.hostname

    def waives(self, name: str) -> bool:
        return is_workload_waived(self.policy.waivers, name, self.node_names)


def find_regressions(
    view: WorkloadView,
    comparison: BaselineComparison,
    policy: VolumePolicy,
    histories: dict[str, NodeHistory] | None = None,
    cluster_needs: Callable[[], Iterable[Need]] | None = None,
) -> tuple[Regression, ...]:
    """Return the first regressions that are not waived, in the order of the baseline.

    `histories` gains the results of the node test. Pass it again when the comparison is repeated. `cluster_needs`
    replaces the read of all pods and volumes, which is too slow to repeat that often.
    """
    successor = view.node(comparison.successor_node_name)
    if comparison.baseline.driver_names:
        successor = view.with_drivers(successor)
    failed_tests = find_failed_tests(view, comparison, policy.waivers, {} if histories is None else histories)
    cluster_needs = cluster_needs or partial(read_cluster_needs, view)
    context = _Context(view, comparison.baseline, successor, policy, failed_tests, cluster_needs)
    return tuple(islice(_all_regressions(context), MAX_REGRESSIONS))


def _all_regressions(context: _Context) -> Iterator[Regression]:
    """Yield the regressions of the Node first, because they can be the cause of those of its workloads."""
    yield from _distinct(context, context.failed_tests)
    yield from _check_offer(context)
    workloads = _unwaived_workloads(context)
    yield from _distinct(context, (found for workload in workloads for found in _check_workload(context, workload)))


def _distinct(context: _Context, regressions: Iterable[Regression]) -> Iterator[Regression]:
    """Yield each regression once, unless it is waived."""
    reported = set()
    for regression in regressions:
        name = for_any_node(regression.waiver_name, context.node_names)
        if name not in reported and not context.waives(regression.waiver_name):
            reported.add(name)
            yield replace(regression, waiver_name=name)


def _unwaived_workloads(context: _Context) -> list[Workload]:
    return [each for each in context.baseline.workloads if not context.waives(f"{each.namespace}/{each.name}")]


def _check_offer(context: _Context) -> Iterator[Regression]:
    """Yield a regression for each thing that the old Node offered and its successor does not, unless it is unused."""
    successor = context.successor
    losses = [loss for loss in find_losses(context.baseline, successor) if not context.waives(loss.name)]
    yield from (messages.loss_regression(successor, loss) for loss in losses if loss.matters_if_unused)

    undecided = {loss.name: loss for loss in losses if not loss.matters_if_unused}
    for need, names in _unmet_needs(context, undecided.keys()):
        for name in sorted(names & undecided.keys()):
            if not context.waives(need.waiver_name):
                yield messages.loss_regression(successor, undecided.pop(name), need.user)


def _unmet_needs(context: _Context, wanted_names: Set[str]) -> Iterator[tuple[Need, set[str]]]:
    """Yield each need with what the successor lacks for it. Nothing is read unless it can explain a wanted name."""
    successor = context.successor
    # The old Node's own workloads come first. Their pods may have no Node now, or have finished.
    for workload in _unwaived_workloads(context):
        if Need(str(workload), _recorded_requirements(workload)).unmet_names(successor) & wanted_names:
            for requirements in _current_requirements(context, workload):
                need = Need(str(workload), requirements)
                yield need, need.unmet_names(successor)

    if wanted_names and context.baseline.taints is not None:
        predecessor = predecessor_of(context.baseline)
        for need in context.cluster_needs():
            yield need, need.unmet_names(successor, predecessor)


def _recorded_requirements(workload: Workload) -> NodeRequirements:
    return NodeRequirements(
        mandatory_labels=frozenset(workload.required_node_labels),
        resource_names=frozenset(workload.extended_resource_names),
    )


def _current_requirements(context: _Context, workload: Workload) -> Iterator[NodeRequirements]:
    """Yield the requirements of the pod template, and then of each pod, since an admission webhook may add some."""
    if workload.kind in CONTROLLER_KINDS:
        for controller in _find_controllers(context, workload):
            yield controller.node_requirements
            # A DaemonSet can have too many pods to list, and its pod on the successor is checked anyway.
            if controller.kind != DAEMON_SET:
                yield from (pod.node_requirements for pod in pods_of_controller(context.view, controller))
    elif _expects_ready_pods(workload):
        yield from (pod.node_requirements for pod in _pods_of_other_owner(context, workload))
    else:
        yield _recorded_requirements(workload)  # a Job may have finished, but its next run needs the same


def _check_workload(context: _Context, workload: Workload) -> Iterator[Regression]:
    """Yield the regressions of one workload in the baseline."""
    if workload.kind == STATIC_POD:
        yield from _check_static_pod(context, workload)
    elif workload.kind not in CONTROLLER_KINDS:
        yield from _check_other_owner(context, workload)
    else:
        check = _check_daemon_set if workload.kind == DAEMON_SET else _check_replicas
        for controller in _find_controllers(context, workload):
            yield from check(context, workload, controller)


def _find_controllers(context: _Context, workload: Workload) -> list[Controller]:
    """Return the workload's controller as it is now, or those that have taken its place."""
    if workload not in context.controllers:
        controller = context.view.controller(workload.kind, workload.namespace, workload.name)
        candidates = [controller] if controller else []
        if controller is None or _is_for_old_node_only(context, workload, controller):
            candidates += _find_renamed_controllers(context, workload)
        context.controllers[workload] = [
            current for candidate in candidates if (current := _in_place_of_a_leftover(context, candidate))
        ]
    return context.controllers[workload]


def _expects_ready_pods(workload: Workload) -> bool:
    """Return whether the baseline expects Ready pods. It expects none of a Job, or of a DaemonSet for one Node."""
    return bool(workload.required_ready_count)


def _is_for_old_node_only(context: _Context, workload: Workload, controller: Controller) -> bool:
    """Return whether a DaemonSet was tied to the old Node, and has no pod for the successor.

    Some operators create one DaemonSet per Node or kernel version, and keep the old one beside the new one.
    """
    return not _expects_ready_pods(workload) and not _daemon_pods(context, controller)


def _in_place_of_a_leftover(context: _Context, controller: Controller) -> Controller | None:
    """Return the controller, unless an operator has left it behind for a former Node. Then return the successor's own.

    Rook does that with its crash collectors, and the successor gets one only if it runs Ceph. Monitors and OSDs are
    pinned too, but not named after their Node.
    """
    if controller.kind != DEPLOYMENT or not controller.has_owner:
        return controller
    # After a retry, it can be pinned to the first successor, which the baseline does not name.
    hostname = controller.node_requirements.pinned_hostname or context.baseline.hostname
    pattern = without_node(controller.name, hostname, context.baseline.node_name)
    if pattern == controller.name or context.view.has_node(hostname):
        return controller

    successor = context.successor
    for other in context.view.controllers(DEPLOYMENT, controller.namespace):
        if without_node(other.name, successor.name, successor.hostname) == pattern:
            return other
    return None


def _find_renamed_controllers(context: _Context, workload: Workload) -> list[Controller]:
    """Return the controllers that may have taken the workload's place: new ones of its kind and namespace."""
    controllers = context.view.controllers(workload.kind, workload.namespace)
    return [other for other in controllers if other.created_at and other.created_at >= context.baseline.read_at]


def _check_static_pod(context: _Context, workload: Workload) -> Iterator[Regression]:
    """Yield a regression if the static pod is absent from the successor, or does not work there."""
    pods = static_pods_on(context.view, workload, context.successor)
    if any(pod.is_healthy for pod in pods):
        return
    if not _expects_ready_pods(workload) and not _runs_on_a_peer(context, workload):
        return
    if pods:
        yield _report_node_pod(context, workload, pods[0])
    else:
        yield messages.missing_static_pod_regression(workload, context.successor)


def _runs_on_a_peer(context: _Context, component: Workload) -> bool:
    """Return whether another Node has this component of the control plane. It need not be Ready at this moment."""
    for pod in context.view.pods_in(component.namespace, "tier=control-plane"):  # Talos and kubeadm set that label
        is_component = (pod.owner_kind, pod.owner_name) == (STATIC_POD, component.name)
        if is_component and not pod.has_ended and pod.node_name != context.successor.name:
            return True
    return False


def _check_daemon_set(context: _Context, workload: Workload, daemon_set: Controller) -> Iterator[Regression]:
    """Yield a regression if the DaemonSet should have a working pod on the successor, and has none."""
    pods = _daemon_pods(context, daemon_set)
    if any(pod.is_healthy for pod in pods):
        return
    if pods:
        yield _report_node_pod(context, daemon_set, pods[0])
        return
    if not _expects_ready_pods(workload):
        return  # it was meant for the old Node alone
    has_new_placement = daemon_set.scheduling_digest != workload.node_selection_hash
    if has_new_placement and daemon_set.has_all_pods:
        return  # an update has taken it off this Node
    if any(_lacks_a_waived_label(context, label) for label in workload.required_node_labels):
        return  # the user has accepted the loss of a label without which it cannot run here
    yield messages.missing_daemon_regression(daemon_set, context.successor)


def _daemon_pods(context: _Context, daemon_set: Controller) -> list[Pod]:
    """Return the DaemonSet's pods on the successor, or else those that wait to be scheduled there."""
    pods = [pod for pod in context.view.pods_on(context.successor.name) if daemon_set.owns(pod)]
    if pods:
        return pods
    unscheduled = context.view.unscheduled_pods(daemon_set.namespace)
    return [
        pod
        for pod in unscheduled
        if daemon_set.owns(pod) and pod.node_requirements.selects_node_by_name(context.successor.name)
    ]


def _lacks_a_waived_label(context: _Context, label: str) -> bool:
    return not context.successor.has_label(label) and context.waives(f"label/{label_key(label)}")


def _check_replicas(context: _Context, workload: Workload, controller: Controller) -> Iterator[Regression]:
    """Yield a regression if a Deployment or StatefulSet has fewer working pods than in the baseline."""
    # After a scale-down, the pods that were broken already may be among those that remain.
    # If 4 of 5 pods worked and `replicas` is now 3, the broken pod may be one of the 3, so only 2 must work.
    required_after_scale_down = max(controller.replicas - workload.previously_broken_count, 1)
    expected_count = min(workload.required_ready_count, controller.replicas, required_after_scale_down)

    ready_count = controller.ready_replicas
    for pod in pods_of_controller_on(context.view, controller, context.successor.name):
        is_reported_ready = pod.ready_duration is not None
        if is_reported_ready and not pod.is_healthy:
            ready_count = max(ready_count - 1, 0)  # the status counts a pod between two crashes as Ready

    if ready_count >= expected_count:
        return

    problem = messages.describe_ready_count(ready_count, expected_count)
    broken_pods = [pod for pod in pods_of_controller(context.view, controller) if not pod.is_healthy]
    if broken_pods:
        yield _report_broken_pod(context, controller, problem, broken_pods)
    else:
        yield messages.missing_replica_regression(controller, problem)


def _check_other_owner(context: _Context, workload: Workload) -> Iterator[Regression]:
    """Yield the regressions of an owner that the run knows only by its pods, such as a Job or a custom resource."""
    if not _expects_ready_pods(workload):
        return

    pods = _pods_of_other_owner(context, workload)
    broken_pods = [pod for pod in pods if not pod.is_healthy]
    ready_count = len(pods) - len(broken_pods)
    if ready_count >= workload.required_ready_count:
        return

    # The owner's desired replicas are unknown. Assume a scale-down, unless a pod has broken or left its claim behind.
    problem = messages.describe_ready_count(ready_count, workload.required_ready_count)
    if len(broken_pods) > workload.previously_broken_count:
        yield _report_broken_pod(context, workload, problem, broken_pods)
    elif unused_claims := find_unused_claims(context.view, workload):
        yield messages.unused_claim_regression(workload, problem, unused_claims[0])


def _pods_of_other_owner(context: _Context, workload: Workload) -> list[Pod]:
    return pods_of_owner(context.view, workload.kind, workload.namespace, workload.name, workload.pod_selector)


def _report_node_pod(context: _Context, owner: Workload | Controller, pod: Pod) -> Regression:
    """Name the broken pod of a DaemonSet or a static pod."""
    pod = context.view.with_latest_event(pod)
    return messages.broken_pod_regression(owner, "does not work on the new Node", pod, claims=[])


def _report_broken_pod(
    context: _Context, owner: Workload | Controller, problem: str, broken_pods: list[Pod]
) -> Regression:
    """Name the pod that the replacement has most likely broken: one on the successor, or else an unscheduled one."""
    on_successor = [pod for pod in broken_pods if pod.node_name == context.successor.name]
    unscheduled = [pod for pod in broken_pods if not pod.node_name]
    suspects = on_successor or unscheduled or broken_pods
    pod = min(suspects, key=lambda pod: pod.name)
    claims = find_stranded_claims(context.view, context.baseline, context.successor, pod, context.policy)
    return messages.broken_pod_regression(owner, problem, context.view.with_latest_event(pod), claims)

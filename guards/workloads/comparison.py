"""Decide what worked before a replacement, and does not work after it."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import islice

from guards.core.workloads import Baseline, Comparison, Regression, Workload
from guards.shared.preconditions import is_waived
from guards.storage.unguarded.decision import Policy
from guards.workloads import messages
from guards.workloads.claims import stranded_claims
from guards.workloads.controllers import CONTROLLER_KINDS, DAEMON_SET, Controller
from guards.workloads.needs import Needs, NodeOffer, label_key
from guards.workloads.pods import Pod
from guards.workloads.view import View, pods_of_controller, pods_of_controller_on, pods_of_owner

MOST_REGRESSIONS = 5
"""The comparison ends after this many. Each costs further requests, and is stored in the Lease."""


@dataclass(frozen=True, slots=True)
class _Case:
    view: View
    baseline: Baseline
    successor: NodeOffer
    policy: Policy

    def waives(self, name: str) -> bool:
        return is_waived(self.policy.waivers, "workload", name)


def regressions(view: View, comparison: Comparison, policy: Policy) -> tuple[Regression, ...]:
    """Return the first few regressions that are not waived, beginning with the DaemonSets."""
    case = _Case(view, comparison.baseline, view.node(comparison.node), policy)
    return tuple(islice(_distinct_regressions(case), MOST_REGRESSIONS))


def _distinct_regressions(case: _Case) -> Iterator[Regression]:
    reported = set()
    for workload in case.baseline.workloads:
        if case.waives(f"{workload.namespace}/{workload.name}"):
            continue
        for regression in _of_workload(case, workload):
            if regression.name not in reported and not case.waives(regression.name):
                reported.add(regression.name)
                yield regression


def _of_workload(case: _Case, workload: Workload) -> Iterator[Regression]:
    if workload.kind not in CONTROLLER_KINDS:
        yield from _of_other_owner(case, workload)
        return
    controller = case.view.controller(workload.kind, workload.namespace, workload.name)
    candidates = [controller] if controller else []
    if controller is None or _is_left_behind(case, workload, controller):
        candidates += _possibly_renamed(case, workload)
    for current in candidates:
        yield from _lost_needs(case, workload, _current_needs(case, current))
        if current.kind == DAEMON_SET:
            yield from _of_daemon_set(case, workload, current)
        else:
            yield from _of_replicas(case, workload, current)


def _is_left_behind(case: _Case, workload: Workload, controller: Controller) -> bool:
    """An operator with one DaemonSet per Node or kernel can keep the old one beside that of the successor."""
    return not workload.ready and not _daemon_pods(case, controller)


def _possibly_renamed(case: _Case, workload: Workload) -> list[Controller]:
    """Return what may be a deleted workload under a new name: those of its kind and namespace that are new."""
    peers = case.view.controllers(workload.kind, workload.namespace)
    return [peer for peer in peers if peer.created_at and peer.created_at >= case.baseline.read_at]


def _of_daemon_set(case: _Case, workload: Workload, daemon_set: Controller) -> Iterator[Regression]:
    pods = _daemon_pods(case, daemon_set)
    if any(pod.works for pod in pods):
        return
    if pods:
        yield messages.broken_pod(daemon_set, "does not work on the new Node", pods[0], [])
        return
    if not workload.ready:
        return  # it was meant for the old Node alone
    if daemon_set.template != workload.template and daemon_set.has_all_pods:
        return  # an update has taken it off this Node
    if any(_lacks_a_waived_label(case, label) for label in workload.labels):
        return
    yield messages.missing_daemon(daemon_set, case.successor)


def _daemon_pods(case: _Case, daemon_set: Controller) -> list[Pod]:
    """Return its pods on the successor, or else those that wait to be scheduled there."""
    pods = [pod for pod in case.view.pods_on(case.successor.name) if daemon_set.owns(pod)]
    if pods:
        return pods
    unscheduled = case.view.unscheduled_pods(daemon_set.namespace)
    return [pod for pod in unscheduled if daemon_set.owns(pod) and pod.needs.names_node(case.successor.name)]


def _lacks_a_waived_label(case: _Case, label: str) -> bool:
    return not case.successor.has_label(label) and case.waives(f"label/{label_key(label)}")


def _of_replicas(case: _Case, workload: Workload, controller: Controller) -> Iterator[Regression]:
    # After a scale-down, the pods that were broken already may be among those that remain.
    expected = min(workload.ready, controller.replicas, max(controller.replicas - workload.broken, 1))
    ready = controller.ready
    for pod in pods_of_controller_on(case.view, controller, case.successor.name):
        if pod.ready_for is not None and not pod.works:
            ready = max(ready - 1, 0)  # the status counts a pod between two crashes as Ready
    if ready >= expected:
        return
    problem = messages.too_few(ready, expected)
    broken = [pod for pod in pods_of_controller(case.view, controller) if not pod.works]
    if broken:
        yield _with_its_pod(case, controller, problem, broken)
    else:
        yield messages.missing_replica(controller, problem)


def _of_other_owner(case: _Case, workload: Workload) -> Iterator[Regression]:
    if not workload.ready:
        # A Job may have finished, but its next run needs the same.
        recorded = Needs(frozenset(workload.labels), resources=frozenset(workload.resources))
        yield from _lost_needs(case, workload, [recorded])
        return
    pods = pods_of_owner(case.view, workload.kind, workload.namespace, workload.name, workload.selector)
    yield from _lost_needs(case, workload, [pod.needs for pod in pods])
    broken = [pod for pod in pods if not pod.works]
    ready = len(pods) - len(broken)
    # Its wanted number of pods is unknown. Fewer Ready ones without a further broken one count as a scale-down.
    if ready < workload.ready and len(broken) > workload.broken:
        yield _with_its_pod(case, workload, messages.too_few(ready, workload.ready), broken)


def _with_its_pod(case: _Case, owner: Workload | Controller, problem: str, broken: list[Pod]) -> Regression:
    """Name the pod that the replacement has most likely broken: one on the successor, or else an unscheduled one."""
    pod = min(broken, key=lambda pod: (pod.node != case.successor.name, bool(pod.node), pod.name))
    claims = stranded_claims(case.view, case.baseline, case.successor, pod, case.policy)
    return messages.broken_pod(owner, problem, pod, claims)


def _current_needs(case: _Case, controller: Controller) -> Iterator[Needs]:
    """Yield the needs of the template, and those of the pods, to which a webhook can have added."""
    yield controller.needs
    if controller.kind != DAEMON_SET:  # its pods grow with the cluster, and the one on the successor is compared anyway
        for pod in pods_of_controller(case.view, controller):
            yield pod.needs


def _lost_needs(case: _Case, workload: Workload, current_needs: Iterable[Needs]) -> Iterator[Regression]:
    """Yield what the workload had on the old Node, still needs, and does not find on the successor."""
    labels = [label for label in workload.labels if not case.successor.has_label(label)]
    resources = [resource for resource in workload.resources if resource not in case.successor.resources]
    if not labels and not resources:
        return  # this saves the request for the current needs
    unmet_keys: set[str] = set()
    requested: set[str] = set()
    for needs in current_needs:
        unmet_keys |= needs.unmet_keys(case.successor)
        requested |= needs.resources
    for label in labels:
        if label_key(label) in unmet_keys:
            yield messages.lost_label(workload, case.successor, label)
    for resource in resources:
        if resource in requested:
            yield messages.lost_resource(workload, case.successor, resource)

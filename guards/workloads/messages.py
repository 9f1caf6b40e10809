"""The wording of each regression, and the commands that inspect or fix it."""

import shlex
from collections.abc import Sequence
from datetime import timedelta

from guards.core.workloads import CrashingPod, Regression, Workload
from guards.shared.durations import format_duration
from guards.shared.messages.remedies import Remedy, Risk, Step, in_workload_cluster, inspection_remedy, safe_remedy
from guards.shared.messages.text import printable
from guards.shared.node_test import DAEMON_SET, NAMESPACE, NodeTest
from guards.workloads.claims import StrandedClaim
from guards.workloads.controllers import Controller
from guards.workloads.needs import NO_LOAD_BALANCERS_LABEL, NodeCapabilities
from guards.workloads.node_tests import NodeTestOutcome, describe_failure
from guards.workloads.offers import CORDON, NO_LOAD_BALANCERS, Loss
from guards.workloads.pods import Pod

_MAX_QUOTE_CHARS = 300
"""The maximum length of a text that a message quotes from the cluster."""


def describe_ready_count(ready: int, expected: int) -> str:
    return f"has {ready} of {expected} pods Ready"


def broken_pod_regression(
    owner: Workload | Controller, problem: str, pod: Pod, claims: Sequence[StrandedClaim]
) -> Regression:
    """Return the regression for a pod that is not Ready, with a remedy for each of its stranded claims."""
    state = f"on Node {pod.node_name} is not Ready" if pod.node_name else "is not scheduled"
    text = f"{owner} {problem}; pod {pod.name} {state} ({printable(pod.unhealthy_reason, _MAX_QUOTE_CHARS)})"
    remedies = [_suggest_kubectl_describe("pod", pod.name, pod.namespace)]
    for claim in claims:
        text += (
            f", and its claim {pod.namespace}/{claim.name} "
            f"is bound to a volume of the replaced Node {claim.old_node_name}"
        )
        remedies.append(_claim_remedy(pod, claim))
    crashing_pod = None
    if pod.is_crashing:
        crashing_pod = CrashingPod(pod.namespace, pod.name, sum(pod.restart_counts.values()), pod.long_run)
    return Regression(f"{owner.namespace}/{owner.name}", text, pod.node_name, tuple(remedies), crashing_pod)


def missing_daemon_regression(daemon_set: Controller, node: NodeCapabilities) -> Regression:
    """Return the regression for a DaemonSet without a pod on the new Node. Taints are a likely cause."""
    text = f"{daemon_set} has no pod on Node {node.name}"
    if node.taints:
        text += f", which has the taints {printable(', '.join(node.taints), _MAX_QUOTE_CHARS)}"
    return _controller_regression(daemon_set, text)


def missing_static_pod_regression(workload: Workload, node: NodeCapabilities) -> Regression:
    text = f"{workload} has no pod on Node {node.name}"
    remedy = _suggest_kubectl_describe("node", node.name)
    return Regression(f"{workload.namespace}/{workload.name}", text, node_name=node.name, remedies=(remedy,))


def missing_replica_regression(controller: Controller, problem: str) -> Regression:
    """Return the regression for a controller that has not created enough pods."""
    cause = printable(controller.pod_creation_error, _MAX_QUOTE_CHARS) or "no further pod has been created"
    return _controller_regression(controller, f"{controller} {problem}: {cause}")


def unused_claim_regression(workload: Workload, problem: str, claim: str) -> Regression:
    """Return the regression for an operator's pod that has not come back, although its data is still there."""
    text = f"{workload} {problem}: its claim {workload.namespace}/{claim} remains, but no working pod uses it"
    remedy = _suggest_kubectl_describe(workload.kind.lower(), workload.name, workload.namespace)
    return Regression(f"{workload.namespace}/{workload.name}", text, remedies=(remedy,))


def loss_regression(node: NodeCapabilities, loss: Loss, user: str = "") -> Regression:
    """Return the regression for something that the new Node does not offer. `user` is what needs it."""
    text = f"Node {node.name} {printable(loss.text, _MAX_QUOTE_CHARS)}"
    if user:
        text += f", which {user} {'required' if loss.name.startswith('label/') else 'used'}"

    remedies = [_suggest_kubectl_describe("node", node.name)]
    if loss.name == CORDON:
        uncordon = _kubectl("", "uncordon", node.name)
        remedies.append(in_workload_cluster(safe_remedy("uncordon the Node, if nobody is working on it", uncordon)))
    elif loss.name == NO_LOAD_BALANCERS:
        advice = "remove the label (Talos restores it while it is in machine.nodeLabels)"
        remove = _kubectl("", "label", "node", node.name, f"{NO_LOAD_BALANCERS_LABEL}-")
        remedies.append(in_workload_cluster(safe_remedy(advice, remove)))
    return Regression(loss.name, text, remedies=tuple(remedies))


def node_test_regression(node_name: str, test: NodeTest, outcome: NodeTestOutcome) -> Regression:
    """Return the regression for a test that fails on a Node, or has no result there."""
    if outcome.result is None and test is not NodeTest.CLOCK:
        text = f"the node test has no result on Node {node_name}: {outcome.detail}"
        remedy = _suggest_kubectl_describe("daemonset", DAEMON_SET, NAMESPACE)
        return Regression(f"{NAMESPACE}/{DAEMON_SET}", text, node_name=node_name, remedies=(remedy,))

    text = describe_failure(test, node_name) if outcome.result else f"the clock of {node_name} cannot be tested"
    if outcome.detail:
        text += f" ({outcome.detail})"
    remedy = _suggest_kubectl_describe("node", node_name)
    if outcome.is_tls_error:
        advice = "check whether the kubelet's serving certificate awaits approval"
        remedy = in_workload_cluster(inspection_remedy(advice, _kubectl("", "get", "csr")))
    return Regression(f"{NAMESPACE}/{test}", text, node_name=node_name, remedies=(remedy,))


def relapse_regression(node_name: str, test: NodeTest, proof: timedelta) -> Regression:
    """Return the regression for a test that passes now, but has failed again since it first passed."""
    text = (
        f"{describe_failure(test, node_name)} at times, unlike on the old Nodes, "
        f"so the test {test} must pass for {format_duration(proof)}"
    )
    remedy = _suggest_kubectl_describe("node", node_name)
    return Regression(f"{NAMESPACE}/{test}", text, node_name=node_name, remedies=(remedy,))


def _controller_regression(controller: Controller, text: str) -> Regression:
    remedy = _suggest_kubectl_describe(controller.kind.lower(), controller.name, controller.namespace)
    return Regression(f"{controller.namespace}/{controller.name}", text, remedies=(remedy,))


def _claim_remedy(pod: Pod, claim: StrandedClaim) -> Remedy:
    """Return how to recover a claim whose volume was on the replaced Node.

    Deleting the claim is suggested only if the config file accepts the loss of its data.
    """
    name = f"{pod.namespace}/{claim.name}"
    if not claim.may_be_deleted:
        return safe_remedy(f"make the volume of claim {name} available again, or restore its data from a backup")

    # The command must not wait, because the claim's finalizer stays until the next step deletes the pod.
    delete_claim = _kubectl(pod.namespace, "delete", "pvc", claim.name, "--wait=false")
    if claim.may_be_intact:
        claim_step = Step(f"if its volume is lost, delete claim {name}", delete_claim)
        loss = Risk.DATA
    else:
        claim_step = Step(f"delete claim {name}, whose data the config file gives up", delete_claim)
        loss = Risk.NOTHING

    text = f"delete pod {pod.name}"
    if pod.owner_kind != "StatefulSet":  # a StatefulSet creates the claims of its pods itself
        text += ", and create the claim again unless its owner does"
    delete_pod = _kubectl(pod.namespace, "delete", "pod", pod.name)
    return in_workload_cluster(Remedy(text, delete_pod, loss=loss, first=(claim_step,)))


def _suggest_kubectl_describe(resource: str, name: str, namespace: str = "") -> Remedy:
    command = _kubectl(namespace, "describe", resource, name)
    return in_workload_cluster(inspection_remedy(f"check {resource} {name}", command))


def _kubectl(namespace: str, *arguments: str) -> str:
    options = ("-n", namespace) if namespace else ()
    return shlex.join(("kubectl", *options, *arguments))

"""The wording of each regression, and the commands that inspect or fix it."""

import shlex
from collections.abc import Sequence

from guards.core.workloads import Regression, Workload
from guards.shared.remedies import Remedy, Risk, Step, in_workload_cluster, inspection, safe
from guards.shared.text import printable
from guards.workloads.claims import StrandedClaim
from guards.workloads.controllers import Controller
from guards.workloads.needs import NodeOffer, label_key
from guards.workloads.pods import Pod

REASON_LIMIT = 300


def too_few(ready: int, expected: int) -> str:
    return f"has {ready} of {expected} pods Ready"


def broken_pod(owner: Workload | Controller, problem: str, pod: Pod, claims: Sequence[StrandedClaim]) -> Regression:
    state = f"on Node {pod.node} is not Ready" if pod.node else "is not scheduled"
    text = f"{owner} {problem}; pod {pod.name} {state} ({printable(pod.reason, REASON_LIMIT)})"
    remedies = [_describing("pod", pod.name, pod.namespace)]
    for claim in claims:
        text += f", and its claim {pod.namespace}/{claim.name} is bound to a volume of the replaced Node {claim.node}"
        remedies.append(_for_a_claim(pod, claim))
    return Regression(f"{owner.namespace}/{owner.name}", text, pod.node, tuple(remedies))


def missing_daemon(daemon_set: Controller, node: NodeOffer) -> Regression:
    text = f"{daemon_set} has no pod on Node {node.name}"
    if node.taints:
        text += f", which has the taints {printable(', '.join(node.taints), REASON_LIMIT)}"
    return _of_controller(daemon_set, text)


def missing_replica(controller: Controller, problem: str) -> Regression:
    cause = printable(controller.failure, REASON_LIMIT) or "no further pod has been created"
    return _of_controller(controller, f"{controller} {problem}: {cause}")


def lost_label(workload: Workload, node: NodeOffer, label: str) -> Regression:
    text = f"Node {node.name} lacks the label {printable(label, REASON_LIMIT)}, which {workload} required"
    return Regression(f"label/{label_key(label)}", text, remedies=(_describing("node", node.name),))


def lost_resource(workload: Workload, node: NodeOffer, resource: str) -> Regression:
    text = f"Node {node.name} offers no {resource}, which {workload} used"
    return Regression(f"resource/{resource}", text, remedies=(_describing("node", node.name),))


def _of_controller(controller: Controller, text: str) -> Regression:
    describing = _describing(controller.kind.lower(), controller.name, controller.namespace)
    return Regression(f"{controller.namespace}/{controller.name}", text, remedies=(describing,))


def _for_a_claim(pod: Pod, claim: StrandedClaim) -> Remedy:
    name = f"{pod.namespace}/{claim.name}"
    if not claim.may_be_deleted:
        return safe(f"make the volume of claim {name} available again, or restore its data from a backup")
    # The claim's finalizer stays until the pod is gone.
    delete_claim = _kubectl(pod.namespace, "delete", "pvc", claim.name, "--wait=false")
    first = Step(f"delete claim {name}, whose data the config file gives up", delete_claim)
    loss = Risk.NOTHING
    if claim.may_be_intact:
        first = Step(f"if its volume is lost, delete claim {name}", delete_claim)
        loss = Risk.DATA
    text = f"delete pod {pod.name}"
    if pod.owner_kind != "StatefulSet":
        text += ", and create the claim again unless its owner does"
    return in_workload_cluster(Remedy(text, _kubectl(pod.namespace, "delete", "pod", pod.name), loss, (first,)))


def _describing(resource: str, name: str, namespace: str = "") -> Remedy:
    return in_workload_cluster(inspection(f"check {resource} {name}", _kubectl(namespace, "describe", resource, name)))


def _kubectl(namespace: str, *arguments: str) -> str:
    options = ("-n", namespace) if namespace else ()
    return shlex.join(("kubectl", *options, *arguments))

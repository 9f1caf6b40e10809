"""Check that the rollout's pods and Argo's controller have a Node to run on while a self-managed cluster replaces a
worker.
"""

from collections.abc import Iterator

from guards.kube.fields import at, describe, flag, items, label, strings, text
from guards.kube.ports import Object
from workflows.doctor.checks.programs import running
from workflows.doctor.facts import Facts
from workflows.doctor.kinds import EVERYWHERE
from workflows.doctor.rows import Row, good, unknown
from workflows.plan.ahead import NODE, cluster_of
from workflows.site import Cluster

CONTROL_PLANE_ROLE = "node-role.kubernetes.io/control-plane"


def self_managed(facts: Facts, cluster: Cluster) -> Iterator[Row]:
    nodes = facts.all(NODE, EVERYWHERE)
    if not any(cluster_of(node) == (cluster.name, cluster.namespace) for node in nodes):
        yield good(f"{cluster.namespace}/{cluster.name} does not manage itself")
        return
    controllers = running(facts, "workflow-controller")
    if not controllers:
        yield unknown("no Deployment runs workflow-controller, so its placement is unknown")
    for each in controllers:
        yield _placement(describe(each), at(each, "spec", "template", "spec"), nodes)
    steps = facts.site.pod_template.model_dump(mode="json", by_alias=True)
    yield _placement("the steps (podTemplate)", steps, nodes)


def _placement(who: str, pod: Object, nodes: list[Object]) -> Row:
    eligible = [node for node in nodes if _is_schedulable(node) and _matches(pod, node)]
    if len(eligible) < 2 and all(label(node, CONTROL_PLANE_ROLE) is None for node in eligible):
        where = f"only on worker {text(eligible[0], 'metadata', 'name')}" if eligible else "on no Node"
        return unknown(f"{who} can run {where}; add a worker, widen the nodeSelector or tolerate {CONTROL_PLANE_ROLE}")
    if at(pod, "affinity", "nodeAffinity", "requiredDuringSchedulingIgnoredDuringExecution"):
        return unknown(f"{who} has a required node affinity, which doctor does not evaluate")
    return good(f"{who} can run on {len(eligible)} of {len(nodes)} Nodes (free capacity is not checked)")


def _is_schedulable(node: Object) -> bool:
    conditions = {text(each, "type"): text(each, "status") for each in items(node, "status", "conditions")}
    return conditions.get("Ready") == "True" and not flag(node, "spec", "unschedulable")


def _matches(pod: Object, node: Object) -> bool:
    taints = [taint for taint in items(node, "spec", "taints") if text(taint, "effect") != "PreferNoSchedule"]
    tolerated = all(any(_tolerates(each, taint) for each in items(pod, "tolerations")) for taint in taints)
    return tolerated and all(label(node, key) == value for key, value in strings(pod, "nodeSelector").items())


def _tolerates(toleration: Object, taint: Object) -> bool:
    applies = all(text(toleration, field) in ("", text(taint, field)) for field in ("key", "effect"))
    return applies and (text(toleration, "operator") == "Exists" or text(toleration, "value") == text(taint, "value"))

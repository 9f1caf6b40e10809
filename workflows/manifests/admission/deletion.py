"""The admission policy of `protect: strict` that rejects deleting a Cluster that has machines.

It is a policy of its own, because a Cluster need not have its name in a label. It has no parameter: the override is an
annotation on the Cluster, so it works without the RolloutPermit, releases no held pool, and goes with the Cluster.
"""

from collections.abc import Sequence

from guards.kube.access import CAPI, CLUSTER
from guards.shared.naming import MARK
from workflows.manifests.admission import policy
from workflows.manifests.admission.protection import FOR_MOVE
from workflows.manifests.metadata import Manifest

ALLOWED = f"{MARK}allow-deletion"
"""The annotation that admits a Cluster's deletion. Its value is the UID, so a copy admits nothing."""

_EMPTY = """\
// At v1beta1 the counts are below status.v1beta2. A control plane without a count may have machines.
[oldObject.?status.?v1beta2.orValue(oldObject.?status.orValue({}))].all(status,
  status.?workers.?replicas.orValue(0) == 0 && status.?controlPlane.?replicas.orValue(
    oldObject.?spec.?controlPlaneRef.hasValue() || oldObject.?spec.?topology.hasValue() ? 1 : 0) == 0)"""
_ADMITTED = f"""\
variables.empty || oldObject.metadata.?annotations[?'{FOR_MOVE}'].hasValue()
|| oldObject.metadata.?annotations[?'{ALLOWED}'].orValue('') == oldObject.metadata.uid"""


def name(namespace: str) -> str:
    """Return the name of a namespace's policy and of its only binding."""
    return f"capi-rollout-protect-cluster.{namespace}"


def allow_command(namespace: str, cluster: str, uid: str = "") -> str:
    """Return the command that admits the deletion of a Cluster. Without `uid`, the command looks it up."""
    kubectl = f"kubectl -n {namespace}"
    target = f"{CLUSTER.resource} {cluster}"
    uid = uid or f"$({kubectl} get {target} -o jsonpath={{.metadata.uid}})"
    return f"{kubectl} annotate --overwrite {target} {ALLOWED}={uid}"


def spec(namespace: str, clusters: Sequence[str]) -> Manifest:
    """Return the spec of the policy for these Clusters."""
    cluster = "' + oldObject.metadata.name + '"
    command = allow_command(namespace, cluster, "' + oldObject.metadata.uid")
    cause = f"deleting Cluster {cluster} removes all its machines at once"
    # `resourceNames` would miss the DELETE of a collection, which has no name.
    listed = f"oldObject.metadata.name in {list(clusters)} && !has(oldObject.metadata.deletionTimestamp)"
    rules = [policy.rule("DELETE", CAPI, CLUSTER.plural)]
    message = f"'protected by capi-rollout: {cause}. To allow it: {command}"
    return {
        "failurePolicy": "Fail",
        "matchConstraints": policy.match(namespace, ()) | {"objectSelector": {}, "resourceRules": rules},
        "matchConditions": [{"name": "protected", "expression": listed}],
        "variables": [{"name": "empty", "expression": _EMPTY}],
        "validations": [{"expression": _ADMITTED, "messageExpression": message, "reason": "Forbidden"}],
    }


def binding_spec(namespace: str) -> Manifest:
    """Return the spec of the policy's binding."""
    return {"policyName": name(namespace), "validationActions": ["Deny"]}

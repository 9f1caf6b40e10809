"""The admission policy of `protect: true` that rejects deleting a Cluster that has machines.

The gate's policy selects objects by the cluster-name label. A Cluster need not have that label, so it gets a
separate policy.

To allow a deletion, the operator annotates the Cluster. Unlike an override in the RolloutPermit, the annotation
works if the RolloutPermit is missing, does not open the gate for any pool, and disappears together with the
Cluster. The same annotation allows the deletions that `infrastructure` and `definitions` reject.
"""

from collections.abc import Sequence

from guards.kube.access import CAPI_GROUP, CLUSTER
from guards.shared.naming import KEY_PREFIX
from workflows.manifests.admission import policy
from workflows.manifests.admission.protection import DELETE_FOR_MOVE_ANNOTATION
from workflows.manifests.metadata import Manifest

ALLOW_DELETION_ANNOTATION = f"{KEY_PREFIX}allow-deletion"
"""The annotation that allows the deletion of a Cluster, or of an object that its machines need.

Its value must be the object's UID, so the annotation has no effect if it is copied to another object.
"""
_IS_ALLOWED = f"""\
oldObject.metadata.?annotations[?'{DELETE_FOR_MOVE_ANNOTATION}'].hasValue()
|| oldObject.metadata.?annotations[?'{ALLOW_DELETION_ANNOTATION}'].orValue('') == oldObject.metadata.uid"""
NOT_YET_ALLOWED = {
    "name": "not-yet-allowed",
    "expression": f"!(has(oldObject.metadata.deletionTimestamp)\n|| {_IS_ALLOWED})",
}
"""A match condition that skips a deletion that has begun, or that a person or `clusterctl move` has asked for."""

# `[VALUE].all(status, ...)` only gives VALUE the name `status`.
_HAS_NO_MACHINES = """\
// At v1beta1 the counts are below status.v1beta2. A control plane without a count may have machines.
[oldObject.?status.?v1beta2.orValue(oldObject.?status.orValue({}))].all(status,
  status.?workers.?replicas.orValue(0) == 0 && status.?controlPlane.?replicas.orValue(
    oldObject.?spec.?controlPlaneRef.hasValue() || oldObject.?spec.?topology.hasValue() ? 1 : 0) == 0)"""
_MAY_BE_DELETED = f"variables.empty || {_IS_ALLOWED}"


def policy_name(namespace: str) -> str:
    """Return the name of a namespace's policy and of its only binding."""
    return f"capi-rollout-protect-cluster.{namespace}"


def allow_deletion_command(namespace: str, cluster: str, uid: str = "") -> str:
    """Return the command that admits the deletion of a Cluster. Without `uid`, the command looks it up."""
    kubectl = f"kubectl -n {namespace}"
    target = f"{CLUSTER.resource} {cluster}"
    uid = uid or f"$({kubectl} get {target} -o jsonpath={{.metadata.uid}})"
    return f"{kubectl} annotate --overwrite {target} {ALLOW_DELETION_ANNOTATION}={uid}"


def policy_spec(namespace: str, clusters: Sequence[str]) -> Manifest:
    # A condition selects the Clusters, because `resourceNames` would miss a request that deletes a whole collection.
    is_protected = f"oldObject.metadata.name in {list(clusters)} && !has(oldObject.metadata.deletionTimestamp)"
    constraints = policy.match_constraints(namespace, clusters=())
    rules = [policy.resource_rule("DELETE", CAPI_GROUP, CLUSTER.plural)]
    cause = "deleting Cluster ' + oldObject.metadata.name + ' removes all its machines at once"
    return {
        "failurePolicy": "Fail",
        "matchConstraints": constraints | {"objectSelector": {}, "resourceRules": rules},
        "matchConditions": [{"name": "protected", "expression": is_protected}],
        "variables": [{"name": "empty", "expression": _HAS_NO_MACHINES}],
        "validations": [build_validation(_MAY_BE_DELETED, cause, namespace)],
    }


def build_validation(expression: str, cause: str, namespace: str = "") -> Manifest:
    """Return a validation whose rejection gives the cause, and the command that allows this one deletion.

    `cause` is part of a CEL string, into which `' + EXPRESSION + '` inserts a value.
    """
    kubectl = f"kubectl -n {namespace}" if namespace else "kubectl"
    target = "' + request.resource.resource + '.' + request.resource.group + ' ' + oldObject.metadata.name + '"
    command = f"{kubectl} annotate --overwrite {target} {ALLOW_DELETION_ANNOTATION}="
    message = f"'protected by capi-rollout: {cause}. To allow it: {command}' + oldObject.metadata.uid"
    return {"expression": expression, "messageExpression": message, "reason": "Forbidden"}


def binding_spec(namespace: str) -> Manifest:
    return {"policyName": policy_name(namespace), "validationActions": ["Deny"]}

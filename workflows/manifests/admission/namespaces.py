"""The admission policy of `protect: true` that rejects deleting a Namespace while it has Machines.

Kubernetes deletes a Namespace's Machines directly, so the protection of their Cluster and pools does not keep them.

The binding passes the Namespace's Machines to the policy as parameters, so the API server evaluates the policy once for
each Machine. Every evaluation rejects the deletion. If there is no Machine, the binding allows it. The policy therefore
needs neither a count of machines nor the RolloutPermit, which may already be gone.
"""

from guards.kube.access import CLUSTER, MACHINE
from workflows.manifests.admission import policy
from workflows.manifests.metadata import Manifest

UNDELETABLE_NAMESPACES = frozenset({"default", "kube-public", "kube-system"})
"""The Namespaces that the API server never deletes. They need no policy."""
_TERMINATING = """\
// This is evaluated once for each Machine, so only a deletion that has already begun is admitted.
has(oldObject.metadata.deletionTimestamp)"""


def policy_name(namespace: str) -> str:
    """Return the name of a namespace's policy and of its only binding."""
    return f"capi-rollout-protect-namespace.{namespace}"


def policy_spec(namespace: str) -> Manifest:
    """Return the spec of the policy. It has no effect on other Namespaces, even if Cluster API's CRDs are missing."""
    cluster = "' + params.spec.clusterName + '"  # inserts the Cluster's name into the CEL string
    message = (
        f"'protected by capi-rollout: Namespace {namespace} has machines of Cluster {cluster}, and deleting it removes "
        "them all at once. To tear the cluster down, delete it first and wait until its machines are gone: "
        f"kubectl -n {namespace} delete {CLUSTER.resource} {cluster}'"
    )

    constraints = policy.match_constraints(namespace, clusters=())
    rule = policy.resource_rule("DELETE", "", "namespaces") | {"scope": "Cluster"}
    return {
        "failurePolicy": "Fail",
        "paramKind": {"apiVersion": f"{MACHINE.group}/{MACHINE.versions[0]}", "kind": MACHINE.name},
        "matchConstraints": constraints | {"objectSelector": {}, "resourceRules": [rule]},
        "validations": [{"expression": _TERMINATING, "messageExpression": message, "reason": "Forbidden"}],
    }


def binding_spec(namespace: str) -> Manifest:
    """Return the spec of the policy's binding, which selects every Machine in the namespace."""
    return {
        "policyName": policy_name(namespace),
        "validationActions": ["Deny"],
        "paramRef": {"selector": {}, "namespace": namespace, "parameterNotFoundAction": "Allow"},
    }

"""The admission policy of `protect` that keeps the CRDs without which machines cannot exist.

Kubernetes deletes every object of a deleted CRD. For a Machine, an infrastructure machine or a host, that wipes it.

The policy has no parameters, so it cannot tell whether a CRD is in use. With parameters, it would reject the deletion
of every CRD in the management cluster while their kind is missing, and no annotation would help.
"""

from collections.abc import Iterable

from guards.kube.access import (
    CLUSTER,
    CONTROL_PLANE_GROUP,
    INFRA_GROUP,
    MACHINE,
    MACHINE_DEPLOYMENT,
    MACHINE_SET,
    ROLLOUT_PERMIT,
)
from workflows.manifests.admission import deletion, infrastructure, policy
from workflows.manifests.metadata import Manifest

_KINDS = (CLUSTER, MACHINE_DEPLOYMENT, MACHINE_SET, MACHINE, ROLLOUT_PERMIT, *infrastructure.HOST_KINDS)
_CAUSE = (
    "deleting CRD ' + oldObject.metadata.name + ' deletes every ' + oldObject.spec.names.kind + ', "
    "which can cost a cluster all its machines at once. Check first that no cluster uses that kind"
)


def policy_name(namespace: str) -> str:
    """Return the name of the policy and of its only binding. Like the others, it goes with its namespace's gate."""
    return f"capi-rollout-protect-crds.{namespace}"


def policy_spec(infrastructure_groups: Iterable[str]) -> Manifest:
    """Return the spec of the policy. `infrastructure_groups` are the API groups that the config file names."""
    groups = list(dict.fromkeys((INFRA_GROUP, *infrastructure_groups)))
    is_not_needed = f"""\
!(oldObject.metadata.name in {[kind.resource for kind in _KINDS]}
|| oldObject.spec.group == '{CONTROL_PLANE_GROUP}' && oldObject.spec.names.kind.endsWith('ControlPlane')
|| oldObject.spec.group in {groups}
  && oldObject.spec.names.kind.matches('(Machine|Cluster|^{infrastructure.SERVER_BINDING})$'))"""

    # A condition selects the CRDs, because `resourceNames` would miss a request that deletes a whole collection.
    rule = policy.resource_rule("DELETE", "apiextensions.k8s.io", "customresourcedefinitions") | {"scope": "Cluster"}
    return {
        "failurePolicy": "Fail",
        "matchConstraints": {
            "matchPolicy": "Equivalent",
            "namespaceSelector": {},
            "objectSelector": {},
            "resourceRules": [rule],
        },
        "matchConditions": [dict(deletion.NOT_YET_ALLOWED)],
        "validations": [deletion.build_validation(is_not_needed, _CAUSE)],
    }


def binding_spec(namespace: str) -> Manifest:
    return {"policyName": policy_name(namespace), "validationActions": ["Deny"]}

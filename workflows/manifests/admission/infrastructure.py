"""The admission policy of `protect` that keeps what a Machine runs on, and the RolloutPermit with its safety records.

As in `namespaces`, the binding passes the protected clusters' Machines as parameters. The policy is evaluated once for
each, and rejects the deletion of an object that this Machine needs. A free host, and whatever a deleted cluster leaves,
can therefore be deleted.

No rule asks who deletes. Cluster API and the providers delete an infrastructure object only after its Machines have
begun to go, so a controller under an unexpected account cannot make a rollout hang.

The policy fails closed, because an API server that has just started may not know the Machines yet, and a GitOps tool
keeps retrying its prune.
"""

from collections.abc import Iterable, Sequence

from guards.kube.access import CLUSTER, INFRA_GROUP, MACHINE, METAL3_GROUP, ROLLOUT_PERMIT, SIDERO_GROUP, Kind
from guards.shared.naming import CLUSTER_LABEL, permit_name
from workflows.manifests.admission import deletion, policy
from workflows.manifests.metadata import Manifest

HOST_KINDS = (
    Kind("BareMetalHost", METAL3_GROUP, "baremetalhosts", ("v1alpha1",)),
    Kind("Server", SIDERO_GROUP, "servers", ("v1alpha2", "v1alpha1")),
    Kind("Hardware", "tinkerbell.org", "hardware", ("v1alpha1",)),
    Kind("HetznerBareMetalHost", INFRA_GROUP, "hetznerbaremetalhosts", ("v1beta1",)),
)
SERVER_BINDING = "ServerBinding"
"""The kind that ties a Sidero Server to its machine. Sidero wipes a Server that has lost it."""

_MACHINE_POOL_LABEL = "cluster.x-k8s.io/pool-name"
_TINKERBELL_OWNER = "oldObject.metadata.?labels[?'v1alpha1.tinkerbell.org/owner{}'].orValue('')"

# `params` is a Machine, and `oldObject` is what the request deletes.
_VARIABLES = {
    "kind": "request.kind.kind",
    "machine": """\
// The Machine's infrastructure machine, as NAMESPACE/NAME.
params.metadata.namespace + '/' + params.spec.infrastructureRef.name""",
    "isItsInfrastructure": f"""\
variables.kind == params.spec.infrastructureRef.kind
? oldObject.metadata.name == params.spec.infrastructureRef.name
: variables.kind == '{SERVER_BINDING}'
? oldObject.?spec.?metalMachineRef.?namespace.orValue('') + '/' + oldObject.?spec.?metalMachineRef.?name.orValue('')
  == variables.machine
: variables.kind.endsWith('{CLUSTER.name}') && oldObject.metadata.?ownerReferences.orValue([])
  .exists(owner, owner.kind == '{CLUSTER.name}' && owner.name == params.spec.clusterName)""",
    "isItsHost": f"""\
variables.kind in {[kind.name for kind in HOST_KINDS]} && (
  variables.kind == 'Server' ? params.spec.?providerID.orValue('') == 'sidero://' + oldObject.metadata.name
  : variables.kind == 'Hardware'
  ? {_TINKERBELL_OWNER.format("Namespace")} + '/'
    + {_TINKERBELL_OWNER.format("Name")} == variables.machine
  : oldObject.?spec.?consumerRef.?kind.orValue('') == params.spec.infrastructureRef.kind
    && oldObject.spec.consumerRef.?name.orValue('') == params.spec.infrastructureRef.name)""",
}

_KEEPS_INFRASTRUCTURE = """\
// Cluster API deletes the infrastructure of a Machine that is being deleted.
!variables.isItsInfrastructure || has(params.metadata.deletionTimestamp)"""
_KEEPS_HOST = """\
// The host stays until the Machine is gone, or a retried prune would wipe it in the middle of its drain.
!variables.isItsHost"""
_KEEPS_PERMIT = f"""\
variables.kind != '{ROLLOUT_PERMIT.name}' || oldObject.metadata.name != '{permit_name("")}' + params.spec.clusterName"""

# Fragments that insert a value into a CEL string.
_OBJECT = "' + variables.kind + ' ' + oldObject.metadata.name + '"
_MACHINE = "Machine ' + params.metadata.name + '"
_CLUSTER = "Cluster ' + params.spec.clusterName + '"


def policy_name(namespace: str) -> str:
    """Return the name of a namespace's policy and of its only binding."""
    return f"capi-rollout-protect-infrastructure.{namespace}"


def policy_spec(namespace: str, infrastructure_groups: Iterable[str]) -> Manifest:
    """Return the spec of the policy. `infrastructure_groups` are the API groups that the config file names."""
    groups = dict.fromkeys((INFRA_GROUP, *infrastructure_groups))
    rules = [policy.resource_rule("DELETE", group, "*") for group in groups]
    for kind in (*HOST_KINDS, ROLLOUT_PERMIT):
        if kind.group not in groups:
            rules.append(policy.resource_rule("DELETE", kind.group, kind.plural))
    rules = [rule | {"scope": "*"} for rule in rules]  # Sidero's Servers and ServerBindings have no namespace

    wipes = "and deleting it can wipe that machine without a drain or a permit"
    causes = {
        _KEEPS_INFRASTRUCTURE: f"{_MACHINE} of {_CLUSTER} needs {_OBJECT}, {wipes}",
        _KEEPS_HOST: f"{_OBJECT} is the host of {_MACHINE}, {wipes}. Keep it until the Machine is gone",
        _KEEPS_PERMIT: f"{_OBJECT} has the safety records of {_CLUSTER}, which still has machines",
    }
    return {
        "failurePolicy": "Fail",
        "paramKind": {"apiVersion": f"{MACHINE.group}/{MACHINE.versions[0]}", "kind": MACHINE.name},
        "matchConstraints": policy.match_constraints(namespace, clusters=())
        | {"objectSelector": {}, "resourceRules": rules},
        "matchConditions": [dict(deletion.NOT_YET_ALLOWED)],
        "variables": [{"name": name, "expression": expression} for name, expression in _VARIABLES.items()],
        "validations": [deletion.build_validation(rule, cause, namespace) for rule, cause in causes.items()],
    }


def binding_spec(namespace: str, clusters: Sequence[str]) -> Manifest:
    """Return the spec of the binding, which selects the Machines of these clusters.

    It leaves out those of a MachinePool, whose provider may delete an infrastructure machine first.
    """
    requirements = [
        {"key": CLUSTER_LABEL, "operator": "In", "values": list(clusters)},
        {"key": _MACHINE_POOL_LABEL, "operator": "DoesNotExist"},
    ]
    machines = {"selector": {"matchExpressions": requirements}, "namespace": namespace}
    return {
        "policyName": policy_name(namespace),
        "validationActions": ["Deny"],
        "paramRef": machines | {"parameterNotFoundAction": "Allow"},
    }

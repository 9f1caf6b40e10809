"""The admission policies of `protect: true`, which reject deleting a pool that has machines, and large scale-downs.

For example, with a budget of one, a pool of five machines may be scaled to four. Scaling it to three is rejected until
the fifth machine is gone, unless the pool is exempt or an operator has run `gate open`. `protect: true` has its own
limit for the pools whose scale-down it holds.

The main policy also rejects a new taint that would evict the pods of all of a pool's Nodes at once.

There are two policies. The main one selects a cluster's objects by label. The scale subresource needs its own, because
a Scale object has no labels. Both read the budget and the exempt pools from the RolloutPermit's metadata.

The API server evaluates a policy's CEL in three parts, and the constants below follow that order: match conditions
select the request, variables name facts about it, and rules admit or reject it. `validations` explains the notation.

`namespace` is that of the Clusters. `run_namespace` is that of the runs, and appears only in suggested commands.
"""

import json
from collections.abc import Iterable, Iterator

from guards.kube.access import CAPI_GROUP, CLUSTER, CONTROL_PLANE_GROUP, MACHINE_DEPLOYMENT, MACHINE_SET, ROLLOUT_PERMIT
from guards.kube.capi.control_planes.registry import KINDS, POOL_KINDS
from guards.parameters import Scope
from guards.shared.admission import SCALE_DOWN_STEP_LABEL
from guards.shared.messages.cli_hints import MACHINE_DEPLOYMENTS, cli_hint
from guards.shared.naming import CLUSTER_LABEL, KEY_PREFIX, permit_name
from workflows.manifests.admission import policy
from workflows.manifests.admission.validations import IS_SCALE_DOWN_HELD
from workflows.manifests.metadata import Manifest

BUDGET_LABEL = f"{KEY_PREFIX}protect"
"""The label on a protected cluster's RolloutPermit with the number of machines that one scale-down may remove."""
EXEMPT_ANNOTATION = f"{KEY_PREFIX}exempt"
"""The annotation on a protected cluster's RolloutPermit that lists its exempt pools, separated by commas."""
PROBE_MESSAGE = "capi-rollout protection probe"
"""A `status.message` that the policy always rejects, so that a dry run shows whether the policy is active."""

DELETE_FOR_MOVE_ANNOTATION = "clusterctl.cluster.x-k8s.io/delete-for-move"
"""The annotation that `clusterctl move` sets on an object before it deletes it from the source cluster."""

_TOPOLOGY_NAME_LABEL = "topology.cluster.x-k8s.io/deployment-name"
_OVERRIDE_WARNING = "An override also lets the pool roll out without permits, until it expires"
_CLEANUP_USERS = [
    "system:serviceaccount:kube-system:generic-garbage-collector",
    "system:serviceaccount:kube-system:namespace-controller",
]


_CLUSTER_NAME = f"params.metadata.name.substring({len(permit_name(''))})"
"""The CEL expression for the cluster's name: the name of its RolloutPermit (`params`) without the prefix."""
_KIND_BY_RESOURCE = json.dumps({kind.plural: name for name, kind in POOL_KINDS.items()}).replace('"', "'")
"""A CEL map from a pool's resource name, such as `machinedeployments`, to its kind."""

# Match conditions. A policy ignores a request for which one of its conditions is false.
_PROTECTED = {"name": "protected", "expression": f"params.metadata.?labels[?'{BUDGET_LABEL}'].hasValue()"}
_NOT_DELETING = {"name": "not-deleting", "expression": "!has(oldObject.metadata.deletionTimestamp)"}
_SAME_CLUSTER = {
    "name": "same-cluster",
    "expression": f"('{CLUSTER_LABEL}=' + {_CLUSTER_NAME}) in oldObject.?status.?selector.orValue('').split(',')",
}

# The CEL variables that the rules below read as `variables.NAME`. `before` and `after` are the pool's desired replicas
# before and after the request. `open` is true if an override or an exemption lifts the pool's protection.
_POOL_VARIABLES = {
    "cluster": _CLUSTER_NAME,
    "budget": f"int(params.metadata.labels['{BUDGET_LABEL}'])",
    "overrides": """\
// The targets of the overrides that last until they are removed. A DELETE and the scale subresource have no clock.
params.?status.?overrides.orValue({}).filter(key,
  !has(params.status.overrides[key].expiresAt) || params.status.overrides[key].?untilRemoved.orValue(false))""",
    "exempt": f"params.metadata.?annotations[?'{EXEMPT_ANNOTATION}'].orValue('').split(',')",
    "pools": f"""\
// The pool, as KIND/NAME. A MachineSet stands for its MachineDeployment. Other objects have none.
request.resource.resource in {_KIND_BY_RESOURCE}
? [{_KIND_BY_RESOURCE}[request.resource.resource] + '/' + oldObject.metadata.name]
: oldObject.metadata.?ownerReferences.orValue([])
  .filter(o, o.kind == 'MachineDeployment').map(o, o.kind + '/' + o.name)""",
    "clusterOpen": "('Cluster/' + variables.cluster) in variables.overrides",
    "open": f"""\
variables.clusterOpen || variables.pools.all(pool, pool in variables.overrides
  || (pool.startsWith('MachineDeployment/') ? pool.replace('MachineDeployment/', '{Scope.WORKERS}/')
    : '{Scope.CONTROL_PLANE}') in variables.exempt)""",
    "before": "oldObject.?spec.?replicas.orValue(0)",
    "after": "object.?spec.?replicas.orValue(0)",
    "machines": """\
// Machines that are still being deleted count, so quick small steps add up.
oldObject.?status.?replicas.orValue(variables.before)""",
}

# `held` is true if the pool's scale-down needs a permit. `step` is how many machines one such scale-down may remove.
_STRICT_VARIABLES = {
    "held": IS_SCALE_DOWN_HELD,
    "step": f"int(params.metadata.labels['{SCALE_DOWN_STEP_LABEL}'])",
}

# With a ClusterClass, a user deletes a pool by removing its entry from the Cluster's `spec.topology`. `dropped` lists
# the protected entries that the request removes although they may still have machines.
_TOPOLOGY_VARIABLES = {
    "entries": "oldObject.?spec.?topology.?workers.?machineDeployments.orValue([])",
    "settled": """\
// The Cluster has no more workers than its topology lists. At v1beta1 the count is below status.v1beta2.
[oldObject.?status.?v1beta2.?workers.?replicas.orValue(oldObject.?status.?workers.?replicas.orValue(-1))]
  .all(n, n >= 0 && n <= variables.entries.map(e, int(e.?replicas.orValue(0))).sum())""",
    "openNames": f"""\
// The open and exempt MachineDeployments, without the random suffix that the topology controller appends.
(variables.overrides.map(key, string(key).replace('MachineDeployment/', '{Scope.WORKERS}/')) + variables.exempt)
  .filter(key, key.contains('-')).map(key, key.substring(0, key.lastIndexOf('-')))""",
    "dropped": f"""\
variables.entries
  .filter(e, !object.?spec.?topology.?workers.?machineDeployments.orValue([]).exists(kept, kept.name == e.name))
  .filter(e, e.?replicas.orValue(1) > 0 || !variables.settled)
  .filter(e, !(('{Scope.WORKERS}/' + variables.cluster + '-' + e.name) in variables.openNames))""",
}

# A pool's taints are in one of three places: that of a MachineDeployment, or of a control plane at v1beta2 or v1beta1.
_TAINTS = """\
{pool}.?spec.?template.?spec.?taints.orValue(
  {pool}.?spec.?machineTemplate.?spec.?taints.orValue({pool}.?spec.?machineTemplate.?taints.orValue([])))"""
_TAINT_VARIABLES = {
    "oldTaints": _TAINTS.format(pool="oldObject"),
    "newTaints": _TAINTS.format(pool="object"),
    "evicting": """\
// The NoExecute taints that Cluster API would add to the existing Nodes. A toleration can depend on the value.
variables.newTaints.filter(t, t.effect == 'NoExecute' && t.propagation == 'Always'
  && !variables.oldTaints.exists(old, old.key == t.key && old.?value.orValue('') == t.?value.orValue('')
    && old.effect == t.effect && old.propagation == t.propagation))""",
}

# A request is admitted only if each of these rules is true.
_SCALE_DOWN_RULE = """\
// A scale-down removes no more machines than the budget allows.
request.operation != 'UPDATE' || variables.after >= variables.before
|| variables.machines - variables.after <= variables.budget || variables.open"""
_HELD_SCALE_DOWN_RULE = """\
// A held scale-down removes no more machines than a run can permit in one write.
request.operation != 'UPDATE' || variables.after >= variables.before || !variables.held
|| variables.machines - variables.after <= variables.step || variables.open"""
_DELETE_RULE = f"""\
// A pool that has machines is deleted only with its Cluster, or by clusterctl move.
request.operation != 'DELETE' || variables.machines == 0 || variables.open || variables.teardown
|| oldObject.metadata.?annotations[?'{DELETE_FOR_MOVE_ANNOTATION}'].hasValue()"""
_TOPOLOGY_RULE = """\
// The topology controller deletes with the identity that tears a Cluster down, so it is stopped at the Cluster.
request.kind.kind != 'Cluster' || variables.clusterOpen || size(variables.dropped) == 0"""
# The write to the pool is rejected, and not that to its Machines, at which the kubeadm provider would stop reconciling.
_TAINT_RULE = """\
// No new taint evicts the pods of all the pool's Nodes at once.
request.operation != 'UPDATE' || size(variables.evicting) == 0 || variables.machines < 1 || variables.open"""
_REJECT_PROBE = {
    "expression": (
        f"request.kind.kind != '{ROLLOUT_PERMIT.name}' || object.?status.?message.orValue('') != '{PROBE_MESSAGE}'"
    ),
    "message": f"{PROBE_MESSAGE} rejected.",
    "reason": "Invalid",
}


def _embed(expression: str) -> str:
    """Return a fragment that interpolates a CEL expression's value into a single-quoted CEL string."""
    return f"' + string({expression}) + '"


# The names of the request's cluster and pool, for use inside a rejection message.
_CLUSTER_TEXT = _embed("variables.cluster")
_POOL_TEXT = _embed("variables.pools[0].split('/')[1]")


def policy_name(namespace: str) -> str:
    """Return the name of the admission policy that protects a namespace's pools from deletion."""
    return f"capi-rollout-protect.{namespace}"


def binding_name(namespace: str, cluster: str) -> str:
    return f"{policy_name(namespace)}.{cluster}"


def scale_policy_name(namespace: str) -> str:
    """Return the name shared by the protection policy for the `scale` subresource and its only binding."""
    return f"capi-rollout-protect-scale.{namespace}"


def unprotect_pool_command(namespace: str, cluster: str, pool: str) -> str:
    return cli_hint(f"gate open --pool {pool}", cluster, namespace, "--reason intended")


def deployment_name_lookup(namespace: str, cluster: str, entry: str) -> str:
    """Return a shell expression, `$(kubectl ...)`, for the MachineDeployment of an `entry` in a Cluster's topology."""
    labels = f"{CLUSTER_LABEL}={cluster},{_TOPOLOGY_NAME_LABEL}={entry}"
    return f"$(kubectl -n {namespace} get {MACHINE_DEPLOYMENTS} -l {labels} -o name | cut -d/ -f2)"


def policy_spec(
    run_namespace: str,
    namespace: str,
    clusters: Iterable[str],
    core_user: str | None = None,
    *,
    holds_scale_downs: bool = False,
) -> Manifest:
    """Return the spec of the policy that protects these clusters' pools from deletion and large scale-downs.

    `core_user` is the user name of the Cluster API core controller, from the config key `clusterApiUser`.
    `holds_scale_downs` says whether `protect: true` holds the scale-downs of any of the pools.
    """
    control_planes = [kind.plural for kind in KINDS.values()]
    rules = [
        policy.resource_rule("UPDATE", CAPI_GROUP, CLUSTER.plural, MACHINE_DEPLOYMENT.plural),
        policy.resource_rule("DELETE", CAPI_GROUP, MACHINE_DEPLOYMENT.plural, MACHINE_SET.plural),
        policy.resource_rule("UPDATE", CONTROL_PLANE_GROUP, *control_planes),
        policy.resource_rule("DELETE", CONTROL_PLANE_GROUP, *control_planes),
        policy.resource_rule("UPDATE", ROLLOUT_PERMIT.group, f"{ROLLOUT_PERMIT.plural}/status"),
    ]

    validations = [
        *_scale_down_validations(run_namespace, namespace, holds_scale_downs=holds_scale_downs),
        _deletion_validation(run_namespace, namespace),
        _topology_validation(run_namespace, namespace),
        _taint_validation(run_namespace, namespace),
        _REJECT_PROBE,
    ]

    constraints = policy.match_constraints(namespace, clusters) | {"resourceRules": rules}
    variables = _POOL_VARIABLES | _TOPOLOGY_VARIABLES | _TAINT_VARIABLES | {"teardown": _teardown_condition(core_user)}
    if holds_scale_downs:
        variables |= _STRICT_VARIABLES
    return _assemble_spec(constraints, _NOT_DELETING, variables, validations)


def _teardown_condition(core_user: str | None) -> str:
    """Return the CEL condition that a request comes from a controller that cleans up after a deleted owner."""
    comment = "// Cluster API and Kubernetes delete what a deleted owner leaves."
    return f"{comment}\n{policy.core_controller_condition(core_user)}\n|| request.userInfo.username in {_CLEANUP_USERS}"


def scale_policy_spec(run_namespace: str, namespace: str, *, holds_scale_downs: bool = False) -> Manifest:
    """Return the spec of the admission policy that limits scale-downs through the `scale` subresource.

    It finds the pool's cluster in `status.selector`.
    """
    rules = [policy.resource_rule("UPDATE", kind.group, f"{kind.plural}/scale") for kind in POOL_KINDS.values()]
    constraints = policy.match_constraints(namespace, clusters=()) | {"objectSelector": {}, "resourceRules": rules}
    variables = dict(_POOL_VARIABLES)
    if holds_scale_downs:
        variables |= _STRICT_VARIABLES
    validations = list(_scale_down_validations(run_namespace, namespace, holds_scale_downs=holds_scale_downs))
    return _assemble_spec(constraints, _SAME_CLUSTER, variables, validations)


def binding_spec(namespace: str, cluster: str) -> Manifest:
    """Return the spec of one cluster's binding, which denies matching requests if the RolloutPermit is missing."""
    return policy.binding_spec(namespace, cluster) | {"policyName": policy_name(namespace)}


def scale_binding_spec(namespace: str) -> Manifest:
    """Return the spec of the binding for the admission policy that limits scale-downs.

    One binding covers all protected clusters of a namespace. It allows a scale-down if there is no RolloutPermit, as in
    watch mode. This is also safe with the gate, which blocks all machine removals if the RolloutPermit is
    missing.
    """
    selector = {"matchExpressions": [{"key": BUDGET_LABEL, "operator": "Exists"}]}
    return {
        "policyName": scale_policy_name(namespace),
        "validationActions": ["Deny"],
        "paramRef": {"selector": selector, "namespace": namespace, "parameterNotFoundAction": "Allow"},
    }


def _scale_down_validations(run_namespace: str, namespace: str, *, holds_scale_downs: bool) -> Iterator[Manifest]:
    """Yield the validations that limit a scale-down. `holds_scale_downs` adds the limit of `protect: true`."""
    pool = _embed("variables.pools[0].replace('/', ' ')")
    machines = _embed("variables.machines")
    cause_start = f"{pool} has {machines} machines, and scaling it to {_embed('variables.after')} removes more than"

    if holds_scale_downs:  # first, because the API server reports only the first rejection
        submit = policy.submit_command(run_namespace, namespace, _CLUSTER_TEXT, Scope.WORKERS)
        cause = (
            f"{cause_start} {_embed('variables.step')} at once (protect: true). "
            f"Scale down in steps, and after each one let a run remove its machines ({submit})"
        )
        yield _validation(_HELD_SCALE_DOWN_RULE, cause, run_namespace, namespace, pool=_POOL_TEXT)
    cause = (
        f"{cause_start} {_embed('variables.budget')} at once (maxConcurrentUnavailable). "
        "Scale down in steps, each after the previous machines are gone"
    )
    yield _validation(_SCALE_DOWN_RULE, cause, run_namespace, namespace, pool=_POOL_TEXT)


def _deletion_validation(run_namespace: str, namespace: str) -> Manifest:
    cause = (
        f"{_embed('request.kind.kind')} {_embed('oldObject.metadata.name')} has {_embed('variables.machines')} "
        "machine(s), and deleting it removes them all at once"
    )
    return _validation(_DELETE_RULE, cause, run_namespace, namespace, pool=_POOL_TEXT)


def _topology_validation(run_namespace: str, namespace: str) -> Manifest:
    entry = _embed("variables.dropped[0].name")
    topology_pool = deployment_name_lookup(namespace, _CLUSTER_TEXT, entry)
    cause = f"removing {entry} from the topology of Cluster {_CLUSTER_TEXT} deletes all its machines at once"
    return _validation(_TOPOLOGY_RULE, cause, run_namespace, namespace, pool=topology_pool)


def _taint_validation(run_namespace: str, namespace: str) -> Manifest:
    cause = (
        f"the NoExecute taint {_embed('variables.evicting[0].key')} evicts the pods of all Nodes of {_POOL_TEXT} "
        "at once. Set its propagation to OnInitialization, so that only new Nodes get it"
    )
    return _validation(_TAINT_RULE, cause, run_namespace, namespace, pool=_POOL_TEXT)


def _validation(expression: str, cause: str, run_namespace: str, namespace: str, pool: str) -> Manifest:
    """Return a validation whose rejection gives the cause, and the command that lifts the pool's protection."""
    command = f"{unprotect_pool_command(namespace, _CLUSTER_TEXT, pool)} --namespace {run_namespace}"
    message = f"'protected by capi-rollout: {cause}. {_OVERRIDE_WARNING}. To allow it: {command}'"
    return {"expression": expression, "messageExpression": message, "reason": "Forbidden"}


def _assemble_spec(
    constraints: Manifest, condition: Manifest, variables: dict[str, str], validations: list[Manifest]
) -> Manifest:
    return {
        "failurePolicy": "Fail",
        "paramKind": {"apiVersion": policy.PERMIT_API_VERSION, "kind": ROLLOUT_PERMIT.name},
        "matchConstraints": constraints,
        "matchConditions": [dict(_PROTECTED), dict(condition)],
        "variables": [{"name": name, "expression": expression} for name, expression in variables.items()],
        "validations": [dict(validation) for validation in validations],
    }

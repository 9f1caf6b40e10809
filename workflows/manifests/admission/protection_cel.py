"""The CEL expressions that protect pools from deletion and from large scale-downs.

The API server evaluates a policy's CEL in three parts, and the constants below follow that order: match conditions
select the request, variables name facts about it, and rules admit or reject it. In CEL, `params` is the RolloutPermit,
`oldObject` and `object` are the target before and after the request, and `a.?b.orValue(x)` reads an optional field.
"""

import json

from guards.kube.access import ROLLOUT_PERMIT
from guards.kube.capi.control_planes.registry import POOL_KINDS
from guards.parameters import Scope
from guards.shared.naming import CLUSTER_LABEL, KEY_PREFIX, permit_name
from guards.shared.strict import SCALE_DOWN_STEP_LABEL
from workflows.manifests.admission.variables import IS_SCALE_DOWN_HELD

BUDGET_LABEL = f"{KEY_PREFIX}protect"
"""The RolloutPermit label whose value is the number of machines that one scale-down may remove.

It is set for clusters with `protect: true`.
"""
EXEMPT_ANNOTATION = f"{KEY_PREFIX}exempt"
"""The annotation on a protected cluster's RolloutPermit that lists its exempt pools, separated by commas."""
PROBE_MESSAGE = "capi-rollout protection probe"
"""A test value for a RolloutPermit's `status.message`.

The protection policy always rejects it, so a dry run shows whether the policy is active.
"""
EXPIRING_OVERRIDE_NOTE = " An override that expires lifts no protection."

DELETE_FOR_MOVE_ANNOTATION = "clusterctl.cluster.x-k8s.io/delete-for-move"
"""The annotation that `clusterctl move` sets on an object before it deletes it from the source cluster."""


_CLUSTER_NAME = f"params.metadata.name.substring({len(permit_name(''))})"
"""The CEL expression for the cluster's name: the name of its RolloutPermit (`params`) without the prefix."""
_KIND_BY_RESOURCE = json.dumps({kind.plural: name for name, kind in POOL_KINDS.items()}).replace('"', "'")
"""A CEL map from a pool's resource name, such as `machinedeployments`, to its kind."""

# Match conditions. A policy ignores a request for which one of its conditions is false.
PROTECTED = {"name": "protected", "expression": f"params.metadata.?labels[?'{BUDGET_LABEL}'].hasValue()"}
NOT_DELETING = {"name": "not-deleting", "expression": "!has(oldObject.metadata.deletionTimestamp)"}
SAME_CLUSTER = {
    "name": "same-cluster",
    "expression": f"('{CLUSTER_LABEL}=' + {_CLUSTER_NAME}) in oldObject.?status.?selector.orValue('').split(',')",
}

# The CEL variables that the rules below read as `variables.NAME`. `before` and `after` are the pool's desired replicas
# before and after the request. `open` is true if an override or an exemption lifts the pool's protection.
POOL_VARIABLES = {
    "cluster": _CLUSTER_NAME,
    "budget": f"int(params.metadata.labels['{BUDGET_LABEL}'])",
    "overrides": """\
// The targets of the overrides without an expiry. A DELETE and the scale subresource have no clock to check one.
params.?status.?overrides.orValue({}).filter(key, !has(params.status.overrides[key].expiresAt))""",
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
STRICT_VARIABLES = {
    "held": IS_SCALE_DOWN_HELD,
    "step": f"int(params.metadata.labels['{SCALE_DOWN_STEP_LABEL}'])",
}

# With a ClusterClass, a user deletes a pool by removing its entry from the Cluster's `spec.topology`. `dropped` lists
# the protected entries that the request removes although they may still have machines.
TOPOLOGY_VARIABLES = {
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

# A request is admitted only if each of these rules is true.
SCALE_DOWN_RULE = """\
// A scale-down removes no more machines than the budget allows.
request.operation != 'UPDATE' || variables.after >= variables.before
|| variables.machines - variables.after <= variables.budget || variables.open"""
HELD_SCALE_DOWN_RULE = """\
// A held scale-down removes no more machines than a run can permit in one write.
request.operation != 'UPDATE' || variables.after >= variables.before || !variables.held
|| variables.machines - variables.after <= variables.step || variables.open"""
DELETE_RULE = f"""\
// A pool that has machines is deleted only with its Cluster, or by clusterctl move.
request.operation != 'DELETE' || variables.machines == 0 || variables.open || variables.teardown
|| oldObject.metadata.?annotations[?'{DELETE_FOR_MOVE_ANNOTATION}'].hasValue()"""
TOPOLOGY_RULE = """\
// The topology controller deletes with the identity that tears a Cluster down, so it is stopped at the Cluster.
request.kind.kind != 'Cluster' || variables.clusterOpen || size(variables.dropped) == 0"""
REJECT_PROBE = {
    "expression": (
        f"request.kind.kind != '{ROLLOUT_PERMIT.name}' || object.?status.?message.orValue('') != '{PROBE_MESSAGE}'"
    ),
    "message": f"{PROBE_MESSAGE} rejected.{EXPIRING_OVERRIDE_NOTE}",
    "reason": "Invalid",
}

"""The rules of the gate's admission policy, and the variables that they use. A request must satisfy every rule.

Most rules have the form `the request is of another kind || the gate is open || a permit allows it`. A string is only a
rule's expression, and a dict is a whole validation. docs/design/safety.md describes the failure that each prevents.

The variables say what a request does, when it is made, and what permits it. `control_planes` and `health_checks`
add their own. The API server evaluates a variable when it is first used, and it can refer only to earlier ones.
`guards.core.gate.machines.prediction` names the functions of Cluster API's controllers that make these writes.

`params` is the cluster's RolloutPermit. `oldObject` and `object` are the written object before and after the request.
In CEL, `&&` binds tighter than `||`, and `a.?b.orValue(x)` is the field `b`, or `x` if that field is missing. CEL has
no local variables, so `[value].exists(name, ...)` serves to give a value a name.
"""

from guards.kube.access import ROLLOUT_PERMIT
from guards.shared.admission import (
    GATE_CLOCK_PREFIX,
    GATE_LIVE_PREFIX,
    GATES_DELETE_MARKER,
    GATES_SPEC_MARKER,
    HELD_POOLS_ANNOTATION,
)
from guards.shared.naming import permit_name

_DESIRED_REPLICAS_ANNOTATION = "machinedeployment.clusters.x-k8s.io/desired-replicas"
_REVISION_ANNOTATION = "machinedeployment.clusters.x-k8s.io/revision"
_ON_DELETE_ANNOTATION = "cluster.x-k8s.io/disable-machine-create"

EXPIRED_MESSAGE = "Its permit has expired."
NO_CLOCK_MESSAGE = "The object has no managedFields, so the expiry of its permit cannot be checked."


def _unexpired_condition(entry: str) -> str:
    """Return a CEL expression that is true if `entry` has no expiry, or if the request is known to precede it."""
    return f"!has({entry}.expiresAt) || variables.clock.exists(now, now < timestamp({entry}.expiresAt))"


WORKER_NEEDS_PERMIT = """\
// A worker permit allows one write: it names the MachineSet's generation and the lowest replica count.
// It is void once the Ready count changes, because Cluster API might then choose another machine.
request.operation != 'UPDATE' || !variables.removesWorker || variables.open
|| variables.permits.exists(p, p.generation == oldObject.metadata.generation && variables.replicas >= p.floor
  && (!has(p.ready) || p.ready == variables.ready))"""

SPEC_MATCHES_PERMIT = """\
// A permit is for one spec. The controller writes the current MachineSet first and stops at a rejection.
!variables.becomesCurrent || variables.open
|| params.?status.?currentSets.orValue({}).all(name,
  !(('MachineDeployment/' + name) in variables.pools) || params.status.currentSets[name] == object.metadata.name)
// The tie ends once it has expired itself, and so has every permit.
|| has(params.status.currentSetsExpireAt) && variables.clock.exists(now,
  now >= timestamp(params.status.currentSetsExpireAt) && params.status.?permits.orValue([]).all(p,
    p.kind != 'MachineSet' || has(p.revokedAt) || has(p.expiresAt) && now >= timestamp(p.expiresAt)))"""
"""Rejects a switch to another MachineSet while a permit is pending.

Without this rule, a commit that arrives just after a permit was granted would use that permit for a spec that the
run has not checked. `status.currentSets` ties each MachineDeployment to the MachineSet that the run has seen.
"""

NO_LATE_RENEWAL = {
    "expression": f"""\
// An expired permit stays expired, even if its renewal was sent in time: the pool may have another spec by now.
request.kind.kind != '{ROLLOUT_PERMIT.name}' || oldObject.?status.?permits.orValue([]).all(old, \
{_unexpired_condition("old")}
  || !object.?status.?permits.orValue([]).exists(p, p.uid == old.uid && p.?grantedAt == old.?grantedAt
    && !has(p.revokedAt) && p.?expiresAt != old.?expiresAt))""",
    "message": "an expired permit cannot be renewed",
    "reason": "Invalid",
}
"""Rejects a write to the RolloutPermit that changes the `expiresAt` of an expired permit, unless it is also revoked.

`old` is the stored permit, and `p` is the same grant in the new object: it has the same `uid` and `grantedAt`.
"""

# A run parses this rejection. It gives the version of the RolloutPermit that the policy sees, and the API server's time
# if the probe sets `currentSetsExpireAt`.
REJECT_PROBE = {
    "expression": """\
// Before it grants a permit, a run sends a dry-run probe. The rejection proves that the policy is in effect.
request.operation != 'UPDATE' || !object.?status.?probe.hasValue()""",
    "messageExpression": (
        f"'{GATE_LIVE_PREFIX}' + params.metadata.resourceVersion + '.{GATES_SPEC_MARKER}'"
        " + (has(object.status.currentSetsExpireAt) && size(variables.clock) > 0"
        f" ? '{GATE_CLOCK_PREFIX}' + string(variables.clock[0]) + '.' : '')"
        f" + '{GATES_DELETE_MARKER}'"
    ),
    "reason": "Invalid",
}


REQUEST = {
    # A RolloutPermit's name is a fixed prefix followed by the cluster's name.
    "cluster": f"params.metadata.name.substring({len(permit_name(''))})",
    "pools": """\
// The object's owners, as KIND/NAME.
(request.operation == 'CREATE' ? object : oldObject).metadata.?ownerReferences.orValue([])
  .map(o, o.kind + '/' + o.name)""",
    "replicas": "object.spec.?replicas.orValue(0)",
    "desired": f"object.metadata.?annotations[?'{_DESIRED_REPLICAS_ANNOTATION}'].orValue('')",
    # The pattern keeps `int()` from failing on a malformed annotation. An int32 has at most 10 digits.
    "removesWorker": f"""\
// A rollout takes a MachineSet below the deployment's desired replicas; plain scaling never does.
// The old MachineSets of an OnDelete deployment shrink only after a person has deleted a Machine.
variables.pools.exists(pool, pool.startsWith('MachineDeployment/'))
&& variables.replicas < oldObject.spec.?replicas.orValue(0)
&& (!variables.desired.matches('^[0-9]{{1,10}}$') || variables.replicas < int(variables.desired))
&& object.metadata.?annotations[?'{_ON_DELETE_ANNOTATION}'].orValue('') != 'true'""",
    "becomesCurrent": f"""\
// A new MachineSet, or an old one whose revision rises because its template is current again.
request.kind.kind == 'MachineSet' && (request.operation == 'CREATE'
  || object.metadata.?annotations[?'{_REVISION_ANNOTATION}'].orValue('')
    != oldObject.metadata.?annotations[?'{_REVISION_ANNOTATION}'].orValue(''))""",
    "ready": """\
// The MachineSet's Ready replicas, at API version v1beta1 or v1beta2.
oldObject.?status.?v1beta2.?readyReplicas.orValue(oldObject.?status.?readyReplicas.orValue(0))""",
}
"""The variables that classify a request, such as whether it removes a worker."""

_REMOVES_REPLICAS_FIELD = """\
request.kind.kind == 'MachineSet' && !object.metadata.?managedFields.orValue([])
  .exists(f, f.?fieldsV1[?'f:spec'][?'f:replicas'].hasValue())"""

CLOCK = {
    "stamps": f"""\
// CEL has no clock, but before admission the API server stamps the managedFields entry of a write that sets a field.
// Removing spec.replicas sets none, although Cluster API's webhook then lowers it. No entry owns the field after that.
request.operation == 'DELETE' || {_REMOVES_REPLICAS_FIELD} ? []
: object.metadata.?managedFields.orValue([]).filter(f, has(f.time)).map(f, f.time)""",
    "newStamps": """\
// An older stamp can lie in the future, if a clock was set back. None is new if another write had the same second.
variables.stamps.filter(t, request.operation == 'CREATE'
  || !oldObject.metadata.?managedFields.orValue([]).exists(f, has(f.time) && f.time == t))""",
    "clock": """\
// The time of this request, as a list that is empty if the time is unknown.
size(variables.stamps) == 0 ? []
: [(size(variables.newStamps) > 0 ? variables.newStamps : variables.stamps).map(t, timestamp(t)).max()]""",
}
"""The variables that derive the time of a request, which is needed to let permits and overrides expire."""

_HAS_LAPSED_PERMIT = f"""\
params.?status.?permits.orValue([]).exists(p, p.uid == oldObject.metadata.uid && !has(p.revokedAt)
  && (!has(p.generation) || p.generation == oldObject.metadata.generation)
  && request.operation != 'DELETE' && !({_unexpired_condition("p")}))"""


# `p` is a permit, which has `grantedAt`, or an override, which has `at`.
_IS_SPENT_BY_UPDATE = """\
variables.updates.exists(t,
    (has(p.grantedAt) && t >= timestamp(p.grantedAt)) || (has(p.at) && t >= timestamp(p.at)))"""

PERMISSION = {
    "overrides": "params.?status.?overrides.orValue({})",
    "opened": f"""\
// The targets of the overrides that are in effect. A DELETE has no clock, so the backstop ends those that admit one.
variables.overrides.filter(key, {_unexpired_condition("variables.overrides[key]")}
  || request.operation == 'DELETE' && variables.overrides[key].?untilRemoved.orValue(false))""",
    "open": """\
// An operator has opened the gate for the whole cluster or for this pool.
('Cluster/' + variables.cluster) in variables.opened
|| variables.pools.exists(pool, pool in variables.opened)""",
    "target": "request.kind.kind + '/' + oldObject.metadata.name",
    "updates": """\
// When the Machine last began or ended an in-place update. At v1beta1 the conditions are below status.v1beta2.
oldObject.?status.?v1beta2.?conditions.orValue(oldObject.?status.?conditions.orValue([]))
  .filter(c, c.type == 'Updating').map(c, timestamp(c.lastTransitionTime))""",
    "permits": f"""\
// Valid permits for this object, and its own override, which alone may lack a UID.
// A DELETE has no clock. It ignores a permit's expiry, because the run or the backstop revokes the permit.
// A Machine outlives its in-place update, so a change of its Updating condition spends all older entries.
(params.?status.?permits.orValue([]).filter(p, request.operation == 'DELETE' || {_unexpired_condition("p")})
  + (variables.target in variables.opened ? [variables.overrides[variables.target]] : []))
  .filter(p, !has(p.revokedAt) && (!has(p.uid) || p.uid == oldObject.metadata.uid))
  .filter(p, !{_IS_SPENT_BY_UPDATE})""",
    "lapsed": f"""\
// For the message of a rejection: why a permit for this object does not count.
!{_HAS_LAPSED_PERMIT} ? ''
: size(variables.clock) > 0 ? ' {EXPIRED_MESSAGE}' : ' {NO_CLOCK_MESSAGE}'""",
}
"""The variables that find the permits and overrides that apply to the request's object."""


OR_IS_EXEMPT = """\
// Exempt pools are always open. Workers are held at their MachineSet, so a Machine stands for the control plane.
|| (request.kind.kind == 'Machine' ? ['control-plane']
  : variables.pools.map(pool, pool.replace('MachineDeployment/', 'workers/')))
  .exists(pool, (variables.cluster + '/' + pool) in variables.exempt)"""
"""The clause that is appended to the variable `open`. `exempt` lists CLUSTER/control-plane and CLUSTER/workers/NAME."""

IS_SCALE_DOWN_HELD = f"""\
// With protect: true, a scale-down of this MachineDeployment needs a permit.
[params.metadata.?annotations[?'{HELD_POOLS_ANNOTATION}'].orValue('').split(',')].exists(held,
  variables.pools.filter(pool, pool.startsWith('MachineDeployment/')).map(pool, pool.split('/')[1])
    .exists(name, name in held || '*' in held && !(('!' + name) in held)))"""
"""The variable `held`. In the annotation, `a,b` means those two pools, and `*,!a` all except `a`."""

OR_SCALES_DOWN = """\
// So does plain scaling of a held pool, unless the MachineSet reports that the replicas have no Machine.
|| variables.held && variables.replicas < oldObject.spec.?replicas.orValue(0)
&& variables.replicas < oldObject.?status.?replicas.orValue(variables.replicas + 1)"""
"""The clause that `protect: true` appends to the variable `removesWorker`."""

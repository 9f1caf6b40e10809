"""The CEL variables of the gate's admission policy: what a request does, when it is made, and what permits it.

The API server evaluates a variable when it is first used, and a variable can refer only to earlier ones. `params` is
the cluster's RolloutPermit. `oldObject` and `object` are the written object before and after the request.

In CEL, `a.?b.orValue(x)` is the field `b`, or `x` if that field is missing. CEL has no local variables, so
`[value].exists(name, ...)` serves to give a value a name.

`guards.core.gate.machines.prediction` names the functions of Cluster API's controllers that make these writes.
"""

from guards.shared.naming import ETCD_LEAVING, permit_name
from guards.shared.strict import HELD_POOLS_ANNOTATION

_DESIRED_REPLICAS_ANNOTATION = "machinedeployment.clusters.x-k8s.io/desired-replicas"
_REVISION_ANNOTATION = "machinedeployment.clusters.x-k8s.io/revision"
_ON_DELETE_ANNOTATION = "cluster.x-k8s.io/disable-machine-create"

EXPIRED_MESSAGE = "Its permit has expired."
NO_CLOCK_MESSAGE = "The object has no managedFields, so the expiry of its permit cannot be checked."


def unexpired_condition(entry: str) -> str:
    """Return a CEL expression that is true if `entry` has no expiry, or if the request is known to precede it."""
    return f"!has({entry}.expiresAt) || variables.clock.exists(now, now < timestamp({entry}.expiresAt))"


REQUEST = {
    # A RolloutPermit's name is a fixed prefix followed by the cluster's name.
    "cluster": f"params.metadata.name.substring({len(permit_name(''))})",
    "pools": """\
// The object's owners, as KIND/NAME.
(request.operation == 'CREATE' ? object : oldObject).metadata.?ownerReferences.orValue([])
  .map(o, o.kind + '/' + o.name)""",
    "leavesEtcd": f"""\
// The first write by which the Talos provider removes a control-plane machine.
request.kind.kind == 'Machine'
&& object.metadata.?annotations[?'{ETCD_LEAVING}'].orValue('') == 'true'
&& oldObject.metadata.?annotations[?'{ETCD_LEAVING}'].orValue('') != 'true'""",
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
  && request.operation != 'DELETE' && !({unexpired_condition("p")}))"""
# `p` is a permit, which has `grantedAt`, or an override, which has `at`.
_IS_SPENT_BY_UPDATE = """\
variables.updates.exists(t,
    (has(p.grantedAt) && t >= timestamp(p.grantedAt)) || (has(p.at) && t >= timestamp(p.at)))"""

PERMISSION = {
    "overrides": "params.?status.?overrides.orValue({})",
    "opened": f"""\
// The targets of the overrides that are in effect.
variables.overrides.filter(key, {unexpired_condition("variables.overrides[key]")})""",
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
// A DELETE has no clock. It ignores a permit's expiry, because the run also revokes the permit.
// A Machine outlives its in-place update, so a change of its Updating condition spends all older entries.
(params.?status.?permits.orValue([]).filter(p, request.operation == 'DELETE' || {unexpired_condition("p")})
  + (variables.target in variables.opened ? [variables.overrides[variables.target]] : []))
  .filter(p, !has(p.revokedAt) && (!has(p.uid) || p.uid == oldObject.metadata.uid))
  .filter(p, !{_IS_SPENT_BY_UPDATE})""",
    "lapsed": f"""\
// For the message of a rejection: why a permit for this object does not count.
!{_HAS_LAPSED_PERMIT} ? ''
: size(variables.clock) > 0 ? ' {EXPIRED_MESSAGE}' : ' {NO_CLOCK_MESSAGE}'""",
}
"""The variables that find the permits and overrides that apply to the request's object."""

IS_SCALE_DOWN_HELD = f"""\
// With protect: strict, a scale-down of this MachineDeployment needs a permit.
[params.metadata.?annotations[?'{HELD_POOLS_ANNOTATION}'].orValue('').split(',')].exists(held,
  variables.pools.filter(pool, pool.startsWith('MachineDeployment/')).map(pool, pool.split('/')[1])
    .exists(name, name in held || '*' in held && !(('!' + name) in held)))"""
"""The variable `held`. In the annotation, `a,b` means those two pools, and `*,!a` all except `a`."""

OR_SCALES_DOWN = """\
// So does plain scaling of a held pool, unless the MachineSet reports that the replicas have no Machine.
|| variables.held && variables.replicas < oldObject.spec.?replicas.orValue(0)
&& variables.replicas < oldObject.?status.?replicas.orValue(variables.replicas + 1)"""
"""The clause that `protect: strict` appends to the variable `removesWorker`."""

IS_BEING_REMEDIATED = """\
// A MachineHealthCheck has handed the Machine to its owner. At v1beta1 the conditions are below status.v1beta2.
['HealthCheckSucceeded', 'OwnerRemediated'].all(name,
  oldObject.?status.?v1beta2.?conditions.orValue(oldObject.?status.?conditions.orValue([]))
    .exists(c, c.type == name && c.status == 'False'))"""

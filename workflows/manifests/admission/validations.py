"""The rules of the gate's admission policy, in CEL. A request is admitted only if each of them is true.

Most rules have the form `the request is of another kind || the gate is open || a permit allows it`. `params` is the
cluster's RolloutPermit, and the modules `variables` and `by_cluster` define each `variables.NAME`.
docs/design/safety.md describes the failure that each rule prevents.

A string is only a rule's expression, and a dict is a whole validation. In CEL, `&&` binds tighter than `||`, and `a.?b`
reads a field that may be absent.
"""

from guards.kube.access import ROLLOUT_PERMIT
from guards.shared.policy_reply import GATE_CLOCK_PREFIX, GATE_LIVE_PREFIX, GATES_SPEC_MARKER
from workflows.manifests.admission.variables import unexpired_condition

CONTROL_PLANE_NEEDS_PERMIT = """\
// A control-plane machine needs a permit to leave etcd or to start an in-place update.
request.operation != 'UPDATE'
|| !variables.startsUpdate && !variables.leavesEtcd || variables.open || size(variables.permits) > 0"""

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
{unexpired_condition("old")}
  || !object.?status.?permits.orValue([]).exists(p, p.uid == old.uid && p.?grantedAt == old.?grantedAt
    && !has(p.revokedAt) && p.?expiresAt != old.?expiresAt))""",
    "message": "an expired permit cannot be renewed",
    "reason": "Invalid",
}
"""Rejects a write to the RolloutPermit that changes the `expiresAt` of an expired permit, unless it is also revoked.

`old` is the stored permit, and `p` is the same grant in the new object: it has the same `uid` and `grantedAt`.
"""

DELETE_NEEDS_PERMIT = """\
// A provider that removes a control-plane machine by deleting it needs a permit. People and health checks do not.
request.operation != 'DELETE' || !variables.providerDeletes || variables.open || size(variables.permits) > 0"""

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
    ),
    "reason": "Invalid",
}

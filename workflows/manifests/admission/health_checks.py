"""The gate's rule for a MachineHealthCheck, which must not wipe a worker that may have the last copy of some data.

A MachineHealthCheck only marks a Machine. Its MachineSet then deletes it, and repeats a rejected DELETE without
neglecting its other work (machineset_controller.go, `reconcileUnhealthyMachines`).

A control plane's remediation is not held. The kubeadm provider stops reconciling at a rejected DELETE, so it would not
create the successor for which the open replacement waits. `validations` explains the notation.
"""

from workflows.manifests.cluster import DEPLOYMENT_LABEL

WORKER_KEEPS_ITS_DATA = """\
// A health check may not delete a worker that could have the last copy of some data. A person may.
request.operation != 'DELETE' || !variables.remediatesWorker || !variables.mayHaveLastCopy
|| variables.isReleased || variables.isPermittedWorker || size(variables.permits) > 0"""

HELD_MESSAGE = (
    "held by capi-rollout: this worker may have the last copy of some data."
    " Bring it back, or else delete it yourself once its data exists elsewhere"
)

_OWN_POOL = f"'MachineDeployment/' + oldObject.metadata.?labels[?'{DEPLOYMENT_LABEL}'].orValue('')"
"""The pool of a worker's Machine, as KIND/NAME. Its owner is only the MachineSet."""


def build_variables(is_core_controller: str) -> dict[str, str]:
    """Return the variables of the rule, given the CEL condition that a request is from Cluster API's core."""
    return {
        "conditions": "oldObject.?status.?v1beta2.?conditions.orValue(oldObject.?status.?conditions.orValue([]))",
        "remediatesWorker": f"""\
// A MachineSet sets this reason just before it deletes an unhealthy Machine, and another once it is outdated.
{is_core_controller} && variables.pools.exists(pool, pool.startsWith('MachineSet/'))
&& variables.conditions.exists(c,
  c.type == 'OwnerRemediated' && c.status == 'False' && c.?reason.orValue('') == 'MachineDeleting')""",
        "records": "params.?status.?replacements.orValue({})",
        "neverReady": _NEVER_READY,
        "hasPendingPermit": """\
// A permit need not have a record yet. A used one stays listed, so it counts only if it outlived the worker's health.
params.?status.?permits.orValue([]).exists(p, !has(p.revokedAt) && (!has(p.expiresAt) || variables.conditions
  .exists(c, c.type == 'OwnerRemediated' && timestamp(c.lastTransitionTime) <= timestamp(p.expiresAt))))""",
        "mayHaveLastCopy": """\
// A run has listed the worker, or another machine's copies may be missing. They are back once a record is checked.
// Those of a listed worker may be missing too.
oldObject.metadata.name in params.?status.?lastCopies.orValue([])
|| !variables.neverReady && (variables.hasPendingPermit || size(params.?status.?lastCopies.orValue([])) > 0
|| variables.records.exists(name,
  !(variables.records[name].?checked.orValue(false) && has(variables.records[name].availableAt))))""",
        "isReleased": f"""\
// The worker's pool is exempt, or it or the cluster has an override or has been released.
[{_OWN_POOL}].exists(pool,
  (variables.cluster + '/workers/' + pool.split('/')[1]) in variables.exempt
  || [pool, 'Cluster/' + variables.cluster].exists(key,
    key in variables.opened || key in params.?status.?released.orValue([])))""",
        "isPermittedWorker": """\
// A run has permitted a scale-down that takes this worker. That DELETE looks like the health check's.
oldObject.metadata.name in variables.records && !has(variables.records[oldObject.metadata.name].departedAt)
&& params.?status.?permits.orValue([]).exists(p, !has(p.revokedAt) && (p.kind + '/' + p.name) in variables.pools)""",
    }


_NEVER_READY = """\
// The worker has no Node, or its Node's state has not changed since a run saw that it had never been Ready.
// Without a run, the Machine must never have been Available, and the state must be as old as the Node.
!variables.records.exists(name, variables.records[name].?successor.orValue('') == oldObject.metadata.name
  && variables.records[name].?wasReady.orValue(false))
&& (!oldObject.?status.?nodeRef.hasValue() || variables.conditions.exists(c, c.type == 'NodeReady' && c.status != 'True'
  && (variables.records.exists(name, variables.records[name].?successor.orValue('') == oldObject.metadata.name
      && variables.records[name].?nodeChangedAt.orValue('') == c.lastTransitionTime)
    || oldObject.status.?phase.orValue('') == 'Running' && has(oldObject.status.lastUpdated)
    && timestamp(c.lastTransitionTime) <= timestamp(oldObject.status.lastUpdated) + duration('10s')
    && variables.conditions.exists(a, a.type == 'Available' && a.status == 'False'
      && [timestamp(a.lastTransitionTime) - timestamp(oldObject.metadata.creationTimestamp)]
        .exists(age, age >= duration('-10s') && age <= duration('10s'))))))"""

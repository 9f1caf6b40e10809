"""The gate's rule for a MachineHealthCheck, whose deletion of a worker needs a permit that names the Machine.

A MachineHealthCheck only marks a Machine. Its MachineSet then deletes it, and repeats a rejected DELETE without
neglecting its other work (machineset_controller.go, `reconcileUnhealthyMachines`). Every other DELETE of that
MachineSet looks the same once the Machine is marked, so the rule lists those that must pass.

The kubeadm provider's remediation is not held. It stops reconciling at a rejected DELETE, so it would not create the
successor for which an open replacement waits. `validations` explains the notation.
"""

from workflows.manifests.cluster import DEPLOYMENT_LABEL

UNHEALTHY_WORKER_NEEDS_PERMIT = {
    "expression": """\
// A health check needs a permit to delete a worker that has had a Node. A person does not.
request.operation != 'DELETE' || !variables.remediatesWorker || !oldObject.?status.?nodeRef.hasValue()
|| size(variables.permits) > 0 || variables.isReleased || variables.isScaledAway""",
    "message": "held by capi-rollout until a run permits deleting this unhealthy worker. Next: capi-rollout explain",
    "reason": "Forbidden",
}


def build_variables(is_core_controller: str) -> dict[str, str]:
    """Return the variables of the rule, given the CEL condition that a request is from Cluster API's core."""
    return {
        "remediatesWorker": f"""\
// A MachineSet sets this reason just before it deletes an unhealthy Machine, and another once it is outdated.
{is_core_controller} && variables.pools.exists(pool, pool.startsWith('MachineSet/'))
&& oldObject.?status.?v1beta2.?conditions.orValue(oldObject.?status.?conditions.orValue([])).exists(c,
  c.type == 'OwnerRemediated' && c.status == 'False' && c.?reason.orValue('') == 'MachineDeleting')""",
        "isReleased": f"""\
// The worker's pool is exempt or is being deleted, or it or the cluster has an override.
oldObject.metadata.uid in params.?status.?released.orValue([]) || ('Cluster/' + variables.cluster) in variables.opened
|| [oldObject.metadata.?labels[?'{DEPLOYMENT_LABEL}'].orValue('')].exists(pool,
  (variables.cluster + '/workers/' + pool) in variables.exempt || ('MachineDeployment/' + pool) in variables.opened)""",
        "isScaledAway": """\
// A run has permitted a scale-down that takes this worker.
params.?status.?replacements[?oldObject.metadata.name].optMap(record, !has(record.departedAt)).orValue(false)
&& params.?status.?permits.orValue([]).exists(p, !has(p.revokedAt) && (p.kind + '/' + p.name) in variables.pools)""",
    }

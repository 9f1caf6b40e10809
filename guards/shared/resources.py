"""The full names of custom kinds, for the kubectl commands that messages print.

kubectl resolves a name without a group to the first group that has it. With Tinkerbell installed, for example,
`machine` is a BMC. Built-in kinds need no group, because kubectl prefers them.
"""

CLUSTERS = "clusters.cluster.x-k8s.io"
MACHINES = "machines.cluster.x-k8s.io"
MACHINE_SETS = "machinesets.cluster.x-k8s.io"
MACHINE_DEPLOYMENTS = "machinedeployments.cluster.x-k8s.io"
MACHINE_HEALTH_CHECKS = "machinehealthchecks.cluster.x-k8s.io"
ROLLOUT_PERMITS = "rolloutpermits.capi-rollout.github.io"
WORKFLOWS = "workflows.argoproj.io"
WORKFLOW_TEMPLATES = "workflowtemplates.argoproj.io"
CRON_WORKFLOWS = "cronworkflows.argoproj.io"
EVENT_BUSES = "eventbus.argoproj.io"
EVENT_SOURCES = "eventsources.argoproj.io"
SENSORS = "sensors.argoproj.io"
CEPH_CLUSTERS = "cephclusters.ceph.rook.io"
LINSTOR_SATELLITES = "linstorsatellites.piraeus.io"


def pool_resource_name(kind: str) -> str:
    """Return the full name of a pool's kind, which is MachineDeployment or a control plane."""
    if kind == "MachineDeployment":
        return MACHINE_DEPLOYMENTS
    return f"{kind.lower()}s.controlplane.cluster.x-k8s.io"

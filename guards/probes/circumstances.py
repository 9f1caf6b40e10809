"""Read how a machine would be removed: whether it is drained, whether its disks are erased, and what may delete it.

`guards.storage.contradictions` compares these facts with the `storage` entries of rollout.yaml. For example, an entry
that says `disks: kept` is wrong if the infrastructure provider erases the disks.
"""

from guards.core.model import Machine, Pool
from guards.kube.access import INFRA_GROUP, METAL3_GROUP
from guards.kube.errors import Forbidden, NotServed, UnknownApi
from guards.kube.fields import get_dict, get_str
from guards.kube.ports import Object
from guards.parameters import Remediate, Scope
from guards.probes.context import ProbeContext
from guards.shared.drain import UNDRAINING_PROVIDER
from guards.storage.contradictions import (
    CLEANING_FIELD,
    SIDERO_ERASURE,
    DiskErasure,
    RemovalCircumstances,
    metal3_erasure,
)

_DEFAULT_MODE = "metadata"  # of a BareMetalHost that sets none; it erases the partition tables


def read_removal_circumstances(
    context: ProbeContext, pool: Pool, machine: Machine, machine_object: Object
) -> RemovalCircumstances:
    """Return how this machine would be removed. Raises KubeError."""
    needs_permit = context.parameters.enforce and pool.scope is Scope.WORKERS
    health_check_names = []
    for check in context.snapshot.machine_health_checks:
        if machine.name in check.machine_names and not needs_permit:
            health_check_names.append(check.name)

    parameters = context.parameters
    return RemovalCircumstances(
        disk_erasure=_read_erasure(context, get_dict(machine_object, "spec", "infrastructureRef")),
        is_drained=not deletes_nodes_at_once(pool),
        remediation_may_delete=parameters.max_remediations > 0 and parameters.remediate is not Remediate.REBOOT,
        machine_health_check_names=tuple(health_check_names),
    )


def deletes_nodes_at_once(pool: Pool) -> bool:
    """Return whether the pool's provider deletes a Node together with its Machine, before any drain or hook."""
    return pool.provider == UNDRAINING_PROVIDER


def _read_erasure(context: ProbeContext, infrastructure_ref: Object) -> DiskErasure | None:
    """Return what the provider of the referenced infrastructure machine does to its disks, or None if unknown."""
    kind = get_str(infrastructure_ref, "kind")
    if kind == "MetalMachine":
        return SIDERO_ERASURE
    if kind != "Metal3Machine":
        return None

    return metal3_erasure(_cleaning_modes(context, get_str(infrastructure_ref, "name")))


def _cleaning_modes(context: ProbeContext, name: str) -> set[str]:
    """Return the `automatedCleaningMode` of a Metal3Machine and of its BareMetalHost, as far as they can be read.

    Metal3 cleans according to the host's mode. The machine's mode matters too, because Metal3 copies it to the host.
    """
    modes = set()
    try:
        machine_kind = context.cluster.discovered(INFRA_GROUP, "Metal3Machine")
        machines = context.list_by_name(machine_kind, context.namespace)
        if mode := get_str(machines.get(name, {}), "spec", CLEANING_FIELD):
            modes.add(mode)
        host_kind = context.cluster.discovered(METAL3_GROUP, "BareMetalHost")
        hosts = context.list_by_name(host_kind, context.namespace)
    except Forbidden, NotServed, UnknownApi:  # only `preconditions.hosts` lets a run list the hosts
        return modes

    for host in hosts.values():
        consumer = get_dict(host, "spec", "consumerRef")
        consumer_kind = get_str(consumer, "kind")
        consumer_name = get_str(consumer, "name")
        if consumer_kind == "Metal3Machine" and consumer_name == name:
            modes.add(get_str(host, "spec", CLEANING_FIELD) or _DEFAULT_MODE)
    return modes

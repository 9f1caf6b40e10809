"""The check, steps and permissions of a `cloudnativepg` entry.

CloudNativePG runs PostgreSQL as a Cluster of *instances*, each with its own volumes. The check holds a rollout until
every such Cluster has all its instances Ready, or is hibernated (stopped on purpose).
"""

from guards.shared.argo.hooks import Phase
from guards.shared.check_specs import Check, ObjectCheck
from guards.shared.storage import Disks, StorageEntry
from guards.shared.workload_access import (
    EXTERNAL_CEPH_ACCESS,
    HEARTBEAT_ACCESS,
    KUBECONFIGS_SECRET,
    SNAPSHOT_ACCESS,
    VOLUME_ACCESS,
    AccessRule,
)
from guards.storage.profile import StepProfile, StorageProfile

GROUP = "postgresql.cnpg.io"
HIBERNATION = "cnpg.io/hibernation"
"""The annotation that requests hibernation, and the condition that confirms it."""

_HIBERNATED_CEL = (
    f"has(object.metadata.annotations) && '{HIBERNATION}' in object.metadata.annotations"
    f" && object.metadata.annotations['{HIBERNATION}'] == 'on' && has(object.status.conditions)"
    f" && object.status.conditions.exists(c, c.type == '{HIBERNATION}' && c.status == 'True')"
)
_HEALTHY_CEL = (
    "object.status.phase == 'Cluster in healthy state' && has(object.status.readyInstances)"
    " && object.status.readyInstances == object.spec.instances"
    " && object.status.currentPrimary == object.status.targetPrimary"
    # Reading this field makes a failure name each instance that is not Ready.
    " && (!has(object.status.instancesStatus) || object.status.instancesStatus.all(state, state == 'healthy'))"
)

_ALL_CLAIMS_WARNING = (
    "it can delete the claims of every namespace, and with them their data. To limit it, set the entry's namespace"
)
_ALL_VOLUMES_WARNING = (
    "PersistentVolumes have no namespace, so it can delete those of any application. One that is bound goes only "
    "once its claim is deleted"
)


def profile(entry: StorageEntry) -> StorageProfile:
    """Return what an entry `{kind: cloudnativepg}` under `storage` in rollout.yaml expands to."""
    clusters_check = ObjectCheck(
        api_version=f"{GROUP}/v1",
        kind="Cluster",
        resource="clusters",
        expression=f"({_HIBERNATED_CEL}) || ({_HEALTHY_CEL})",
        namespace=entry.namespace,
        secret=KUBECONFIGS_SECRET,
        allow_empty=True,
    )

    if entry.disks is Disks.WIPED:
        after_summary = "delete the wiped instances, and wait until new ones have their volumes"
    else:
        after_summary = "wait until the instances are Ready again"

    return StorageProfile(
        # An instance on a broken machine fails the check until that machine is replaced. So a repair skips the
        # check, and relies on the rule `last-copy` to protect the data.
        checks=(Check("clusters", stable_seconds=30, source=clusters_check, skip_for_repair=True),),
        steps={
            Phase.BEFORE_MACHINE: StepProfile("record the instances on the Node's disks"),
            Phase.AFTER_MACHINE: StepProfile(after_summary, needs_write_access=True),
        },
        read_access_rules=_read_access_rules(entry),
        write_access_rules=_write_access_rules(entry.namespace),
        manual_cleanup_message="If an instance's volume is lost and another instance is a Ready primary, run "
        "`kubectl cnpg destroy -n NAMESPACE CLUSTER INSTANCE` and delete its PersistentVolumes.",
    )


def _read_access_rules(entry: StorageEntry) -> tuple[AccessRule, ...]:
    """Return the permissions that the read-only account needs for this entry."""
    namespace = entry.namespace
    rules = [*VOLUME_ACCESS, *EXTERNAL_CEPH_ACCESS]
    rules.append(AccessRule(group=GROUP, resources=("clusters",), verbs=("list",), namespace=namespace))
    if namespace:
        rules.append(AccessRule(group="", resources=("namespaces",), verbs=("get",), names=(namespace,)))
    rules.extend(HEARTBEAT_ACCESS)
    if entry.disks is Disks.WIPED:
        rules.extend(SNAPSHOT_ACCESS)
    rules.append(AccessRule(group="batch", resources=("jobs",), verbs=("list",), namespace=namespace))
    return tuple(rules)


def _write_access_rules(namespace: str) -> tuple[AccessRule, ...]:
    """Return the permissions for deleting lost instances.

    They cover all objects of each kind, because RBAC cannot select by label, and the names of the instances are not
    known in advance.
    """
    warning = "" if namespace else _ALL_CLAIMS_WARNING
    return (
        AccessRule(
            group="",
            resources=("persistentvolumeclaims", "pods"),
            verbs=("delete",),
            namespace=namespace,
            amounts_to_admin=warning,
        ),
        AccessRule(group="batch", resources=("jobs",), verbs=("delete",), namespace=namespace),
        AccessRule(
            group="", resources=("persistentvolumes",), verbs=("delete",), amounts_to_admin=_ALL_VOLUMES_WARNING
        ),
    )

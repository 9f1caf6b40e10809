"""The check, steps and permissions of a `cloudnativepg` entry."""

from guards.shared.check_specs import Check, ObjectCheck
from guards.shared.hooks import Phase
from guards.shared.storage import Disks, Entry
from guards.shared.workload_access import HEARTBEATS, KUBECONFIGS, LOCAL_VOLUMES, Grant
from guards.storage.profile import Profile, Step

GROUP = "postgresql.cnpg.io"
HIBERNATION = "cnpg.io/hibernation"
"""The annotation that requests hibernation, and the condition that confirms it."""

_HIBERNATED = (
    f"has(object.metadata.annotations) && '{HIBERNATION}' in object.metadata.annotations"
    f" && object.metadata.annotations['{HIBERNATION}'] == 'on' && has(object.status.conditions)"
    f" && object.status.conditions.exists(c, c.type == '{HIBERNATION}' && c.status == 'True')"
)
_HEALTHY = (
    "object.status.phase == 'Cluster in healthy state' && has(object.status.readyInstances)"
    " && object.status.readyInstances == object.spec.instances"
    " && object.status.currentPrimary == object.status.targetPrimary"
    # Reading this field makes a failure name each instance that is not Ready.
    " && (!has(object.status.instancesStatus) || object.status.instancesStatus.all(state, state == 'healthy'))"
)
_EVERY_CLAIM = (
    "it can delete the claims of every namespace, and with them their data. To limit it, set the entry's namespace"
)
_EVERY_VOLUME = (
    "PersistentVolumes have no namespace, so it can delete those of any application. One that is bound goes only "
    "once its claim is deleted"
)


def profile(entry: Entry) -> Profile:
    wiped = entry.disks is Disks.WIPED
    clusters = ObjectCheck(
        f"{GROUP}/v1",
        "Cluster",
        "clusters",
        f"({_HIBERNATED}) || ({_HEALTHY})",
        namespace=entry.namespace,
        secret=KUBECONFIGS,
        allow_empty=True,
    )
    if wiped:
        after = Step("delete the wiped instances, and wait until new ones have their volumes", changes=True)
    else:
        after = Step("wait until the instances are Ready again")
    reads: tuple[Grant, ...] = (*LOCAL_VOLUMES, Grant(GROUP, ("clusters",), ("list",), entry.namespace))
    if entry.namespace:
        reads += (Grant("", ("namespaces",), ("get",), names=(entry.namespace,)),)
    if wiped:
        reads += (*HEARTBEATS, Grant("batch", ("jobs",), ("list",), entry.namespace))
    return Profile(
        # An instance on a broken machine fails the check until that machine is replaced. `last-copy` guards a repair.
        checks=(Check("clusters", 30, clusters, skip_for_repair=True),),
        steps={Phase.BEFORE_MACHINE: Step("record the instances on the Node's disks"), Phase.AFTER_MACHINE: after},
        reads=reads,
        changes=_deletions(entry.namespace) if wiped else (),
        without_drain="a primary there gets no switchover, and asynchronous replicas can lack its last commits",
        manual="If an instance's volume is lost and another instance is a Ready primary, run "
        "`kubectl cnpg destroy -n NAMESPACE CLUSTER INSTANCE` and delete its PersistentVolumes.",
    )


def _deletions(namespace: str) -> tuple[Grant, ...]:
    """Return the permissions of `discard`. RBAC cannot select by label, and instance names are not known in advance."""
    everywhere = "" if namespace else _EVERY_CLAIM
    return (
        Grant("", ("persistentvolumeclaims", "pods"), ("delete",), namespace, amounts_to_admin=everywhere),
        Grant("batch", ("jobs",), ("delete",), namespace),
        Grant("", ("persistentvolumes",), ("delete",), amounts_to_admin=_EVERY_VOLUME),
    )

"""Decide which instances to record, and whether a recorded one may be destroyed or has returned. No I/O.

A PostgreSQL instance on node-local volumes cannot start after its machine is wiped, and the operator does not replace
it while its claims exist. So the instances on a machine are *recorded* before it goes, and their claims are deleted
afterwards. That is allowed only if the instance is dead, and a Ready primary on another machine has the data.

A `Cluster` here is CloudNativePG's, and "the operator" is its controller. The *instance manager* is the process that
starts PostgreSQL in each pod. The caller retries after `Refused`, unless it is marked as `final`.
"""

from collections.abc import Collection, Iterable
from datetime import timedelta

from guards.shared.messages.remedies import Remedy, inspection_remedy
from guards.storage.cloudnativepg.model import Cluster, Instance, InstanceObject, Pod, PostgresState, RecordedInstance
from guards.storage.local_volumes import LocalVolume
from guards.storage.steps import CopiesMissing, Refused
from guards.storage.volumes import Volume

_STARTUP_GRACE = timedelta(minutes=2)
"""How long a container may run without PostgreSQL before its instance counts as dead.

On an empty directory the instance manager does not exit. It retries until the startup probe gives up, after an hour.
"""


def find_instances_on_node(node: str, state: PostgresState, volumes: Iterable[LocalVolume]) -> list[RecordedInstance]:
    """Return the instances that have a volume on this Node's disks."""
    volume_uid_by_claim_uid = {local.volume.claim_uid: local.volume.uid for local in volumes if local.node_name == node}
    instances = {claim.instance for claim in state.claims if claim.uid in volume_uid_by_claim_uid}

    recorded_instances = []
    for instance in sorted(instances):
        claim_uids = tuple(claim.uid for claim in state.claims_of(instance))
        volume_uids = tuple(volume_uid_by_claim_uid[uid] for uid in claim_uids if uid in volume_uid_by_claim_uid)
        recorded_instances.append(RecordedInstance(instance, claim_uids, volume_uids))
    return recorded_instances


def find_intact_claims(state: PostgresState, recorded: RecordedInstance) -> list[InstanceObject]:
    """Return the recorded claims whose deletion has not begun."""
    return [claim for claim in state.claims if claim.uid in recorded.claims and not claim.is_deleting]


def _unrecorded_claims(state: PostgresState, recorded: RecordedInstance) -> list[InstanceObject]:
    """Return the instance's current claims that it did not have when it was recorded."""
    return [claim for claim in state.claims_of(recorded.instance) if claim.uid not in recorded.claims]


def require_surviving_primary(
    state: PostgresState, recorded: RecordedInstance, lost_instances: Collection[RecordedInstance]
) -> Pod:
    """Return the pod of the primary that has the data of a dead instance. Raise Refused without that evidence.

    The caller must ensure that `recorded` has an intact claim. `lost_instances` are all instances of the wiped machine.
    """
    instance = recorded.instance
    cluster = state.cluster_of(find_intact_claims(state, recorded)[0])
    if cluster is None:
        raise Refused(f"the Cluster of PostgreSQL instance {instance} no longer exists. Delete its claims yourself")

    _require_dead(state, cluster, instance)
    _require_primary_elsewhere(state, cluster, instance, lost_instances)
    if unrecorded := _unrecorded_claims(state, recorded):
        raise Refused(
            f"claim {unrecorded[0]} of PostgreSQL instance {instance} was not recorded. "
            f"To delete it too: {_destroy_command(instance)}"
        )
    return state.pods[cluster.primary_instance]


def _require_dead(state: PostgresState, cluster: Cluster, instance: Instance) -> None:
    """Raise Refused if PostgreSQL still runs, or may run, on the instance's old volumes."""
    if state.is_serving(instance):
        raise Refused(
            f"PostgreSQL instance {instance} is Ready on its old volumes, so they were not wiped. "
            "If these disks survive a replacement, set `disks: kept`",
            final=True,
        )
    if _may_be_running(state, cluster, instance):
        raise Refused(
            f"PostgreSQL instance {instance} is running. If its volume is lost, run: {_destroy_command(instance)}"
        )


def _require_primary_elsewhere(
    state: PostgresState, cluster: Cluster, instance: Instance, lost_instances: Collection[RecordedInstance]
) -> None:
    """Raise Refused unless the Cluster has a stable, Ready primary that was not on the wiped machine."""
    describe_command = cluster.kubectl_command("describe")
    if instance.name in (cluster.primary_name, cluster.target_primary_name):
        raise Refused(
            f"PostgreSQL instance {instance} is the primary, or is to become it. "
            f"Promote another instance, or restore Cluster {cluster} from a backup; see: {describe_command}"
        )
    if cluster.is_changing_primary:
        raise Refused(f"PostgreSQL Cluster {cluster} is changing its primary; see: {describe_command}")

    # A primary that was on the same machine is no evidence, even if its pod is reported as Ready.
    primary_claim_uids = {claim.uid for claim in state.claims_of(cluster.primary_instance)}
    was_primary_wiped = any(primary_claim_uids.intersection(recorded.claims) for recorded in lost_instances)
    if not state.is_serving(cluster.primary_instance) or was_primary_wiped:
        raise Refused(
            f"PostgreSQL Cluster {cluster} has no Ready primary on another Node's disks; see: {describe_command}"
        )


def _may_be_running(state: PostgresState, cluster: Cluster, instance: Instance) -> bool:
    """Return whether PostgreSQL may run in the instance's pod, and not only the instance manager."""
    pod = state.pods.get(instance)
    if pod is None:
        return False
    if pod.ready:
        return True
    if not pod.has_running_container:
        return False
    if instance.name in cluster.running_instance_names:
        return True
    if pod.starting_since is None:  # it has passed its startup probe, or that is unknown
        return True
    return state.server_time - pod.starting_since < _STARTUP_GRACE


def find_dead_pod(state: PostgresState, recorded: RecordedInstance) -> InstanceObject | None:
    """Return the instance's pod if it must be deleted. Raise Refused if it still works.

    The operator does nothing while a pod is Pending, even one whose claims are gone.
    """
    instance = recorded.instance
    pod = state.pods.get(instance)
    if pod is None or pod.metadata.is_deleting:
        return None
    if _unrecorded_claims(state, recorded):  # a newer instance has taken the name
        return None

    cluster = state.cluster_of(pod.metadata)
    is_primary = cluster is not None and instance.name in (cluster.primary_name, cluster.target_primary_name)
    if pod.ready or is_primary:  # someone else has deleted its claims, and only the pod keeps them
        raise Refused(f"PostgreSQL instance {instance} is Ready or primary, but its claims are deleted. Back it up now")
    return pod.metadata


def find_dead_volumes(recorded: RecordedInstance, volumes: Iterable[Volume]) -> list[Volume]:
    """Return the recorded PersistentVolumes that no other claim has taken. Raise Refused until they are released."""
    released = []
    for volume in volumes:
        if volume.uid not in recorded.volumes or volume.is_deleting:
            continue

        has_old_claim = volume.claim_uid in recorded.claims
        if volume.is_bound and has_old_claim:
            namespace, _, claim_name = volume.claim_key.partition("/")
            raise Refused(
                f"PersistentVolume {volume.name} is still bound to claim {volume.claim_key}; see what keeps that: "
                f"kubectl -n {namespace} describe pvc {claim_name}"
            )
        if has_old_claim or not volume.claim_uid:
            released.append(volume)
    return released


def has_returned(state: PostgresState, recorded: RecordedInstance) -> bool:
    """Return whether the instance is Ready on its old claims, or nothing will start it, as during hibernation."""
    claims = find_intact_claims(state, recorded)
    if not claims:
        return False
    cluster = state.cluster_of(claims[0])
    return cluster is None or cluster.is_hibernated or state.is_serving(recorded.instance)


def require_instance_recovered(state: PostgresState, recorded: RecordedInstance) -> None:
    """Raise CopiesMissing unless the instance has returned, or was destroyed."""
    if has_returned(state, recorded) or not find_intact_claims(state, recorded):
        return
    instance = recorded.instance
    describe = f"kubectl -n {instance.namespace} describe pod {instance.name}"
    inspect = inspection_remedy(f"see whether a Node matches the affinity of the volumes of {instance}", describe)
    condition = "if they are lost, and another instance is a Ready primary"
    destroy = Remedy(f"{condition}, destroy {instance}, and delete its PersistentVolumes", _destroy_command(instance))
    raise CopiesMissing(f"PostgreSQL instance {instance} is not Ready again", inspect, by_hand=destroy)


def _destroy_command(instance: Instance) -> str:
    return f"kubectl cnpg destroy -n {instance.namespace} {instance.cluster} {instance.name}"

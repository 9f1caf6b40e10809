"""Plan the deletion of PostgreSQL instances whose disks were wiped, so that CloudNativePG clones new ones.

The step repeats `plan_discard` until nothing is left. First an instance's Jobs, claims and pod are deleted, and later
its volumes. Claims are deleted only while a live primary on another machine has the data.
"""

from collections.abc import Collection, Iterator
from contextlib import suppress

from guards.kube.access import ANY_LABELS, CLAIM, CLUSTER_WIDE, Kind
from guards.kube.errors import Conflict, NotFound
from guards.storage.cloudnativepg import rules
from guards.storage.cloudnativepg.heartbeats import (
    await_heartbeats,
)
from guards.storage.cloudnativepg.model import InstanceObject, PostgresState, RecordedInstance
from guards.storage.cloudnativepg.objects import JOB, list_instance_objects, read_current_state
from guards.storage.steps import Refused, StepContext, StorageAction
from guards.storage.volumes import POD, VOLUME, Volume, read_volume


def plan_discard(context: StepContext, lost_instances: Collection[RecordedInstance]) -> list[StorageAction]:
    """Return the deletions that are safe now. Raises Refused if there are none, but some are still needed."""
    state = read_current_state(context)
    live_nodes: set[str] = set()
    if primary_nodes := _nodes_of_primaries(state, lost_instances):
        # A Node that has just died is still reported as Ready, and so is the primary on it.
        live_nodes = await_heartbeats(context, primary_nodes)
        state = read_current_state(context)  # it may have changed during that wait

    actions: list[StorageAction] = []
    refusals: list[Refused] = []
    for recorded in lost_instances:
        try:
            deletions = list(_plan_deletions(context, state, recorded, lost_instances, live_nodes))
        except Refused as refusal:
            refusals.append(refusal)
        else:
            actions += deletions

    if refusals and not actions:  # one Cluster's trouble must not keep the others from healing
        message = ". ".join(str(refusal) for refusal in refusals)
        raise Refused(message, final=all(refusal.is_final for refusal in refusals))
    return actions


def _nodes_of_primaries(state: PostgresState, lost_instances: Collection[RecordedInstance]) -> set[str]:
    """Return the Nodes of the primaries that must be alive before the lost instances' claims are deleted."""
    nodes = set()
    for recorded in lost_instances:
        if rules.find_intact_claims(state, recorded):
            try:
                primary = rules.require_surviving_primary(state, recorded, lost_instances)
            except Refused:
                continue  # this instance cannot be deleted yet, so there is no Node to wait for
            nodes.add(primary.node_name)
    return nodes


def _plan_deletions(
    context: StepContext,
    state: PostgresState,
    recorded: RecordedInstance,
    lost_instances: Collection[RecordedInstance],
    live_nodes: Collection[str],
) -> Iterator[StorageAction]:
    """Yield the next deletions: Jobs, claims and the pod, then the volumes that the claims have released."""
    instance = recorded.instance
    claims = rules.find_intact_claims(state, recorded)
    if claims:
        primary = rules.require_surviving_primary(state, recorded, lost_instances)
        if primary.node_name not in live_nodes:
            raise Refused(
                f"Node {primary.node_name} of the primary {primary.metadata} sends no heartbeat, "
                f"so the data of {instance} may exist nowhere else; see: kubectl describe node {primary.node_name}"
            )

        for job in list_instance_objects(context.reader, JOB, instance.namespace):
            if job.instance == instance and not job.is_deleting:
                yield _delete_action(context, JOB, job)
        for claim in claims:  # before the pod, or the operator would recreate it
            yield _delete_action(context, CLAIM, claim)

    pod = rules.find_dead_pod(state, recorded)
    if pod:
        yield _delete_action(context, POD, pod)
    if not claims and not pod:
        yield from _plan_volume_deletions(context, state, recorded)


def _plan_volume_deletions(
    context: StepContext, state: PostgresState, recorded: RecordedInstance
) -> Iterator[StorageAction]:
    """Yield the deletions of the instance's PersistentVolumes. Raise Refused until its claims are gone."""
    for claim in state.claims:
        if claim.uid in recorded.claims:
            raise Refused(
                f"claim {claim} is still being deleted; see what uses it: "
                f"kubectl -n {recorded.instance.namespace} describe pvc {claim.name}"
            )
    volumes = context.reader.list(VOLUME, CLUSTER_WIDE, ANY_LABELS, read_volume)
    for volume in rules.find_dead_volumes(recorded, volumes):
        yield _delete_action(context, VOLUME, volume)


def _delete_action(context: StepContext, kind: Kind, target: InstanceObject | Volume) -> StorageAction:
    """Return the action that deletes an object, unless the object has changed since it was read."""
    if isinstance(target, InstanceObject):
        namespace = target.instance.namespace
        subject = f"{kind} {target}"
    else:
        namespace = CLUSTER_WIDE
        subject = f"{kind} {target.name}"

    def apply() -> None:
        try:
            with suppress(NotFound):
                context.get_write_client().delete(kind, namespace, target.name, target.uid, target.resource_version)
        except Conflict as error:
            raise Refused(f"{subject} has changed since it was read") from error

    return StorageAction(f"delete {subject}", apply)

"""Record the instances on a machine's disks. Afterwards, destroy them or wait for their return.

This module implements `guards.storage.steps.StorageSystem`, which documents when each function is called. Destroying a
wiped PostgreSQL instance makes the operator clone a new one from the primary. `rules` decides whether that is safe.

A *Cluster* here is a PostgreSQL cluster, an *instance* is one of its servers, and the *operator* is CloudNativePG's
controller. Before a machine is removed, `record` lists its instances. If the disks are kept, `await_return` waits for
them. If they are wiped, `discard` is called until it returns no more actions: first it deletes an instance's Jobs,
claims and pod, and in a later call its volumes. Any doubt about the primary raises `Refused` instead.
"""

from collections.abc import Collection, Iterator
from contextlib import suppress
from datetime import datetime

from pydantic import TypeAdapter, ValidationError

from guards.kube.access import ANY_LABELS, CLAIM, CLUSTER_WIDE, LEASE, Kind
from guards.kube.errors import Conflict, NotFound
from guards.kube.fields import get_time, require_str
from guards.kube.ports import Object
from guards.storage.capacity import Capacity
from guards.storage.cloudnativepg import rules, successor
from guards.storage.cloudnativepg.model import InstanceObject, PostgresState, RecordedInstance
from guards.storage.cloudnativepg.objects import JOB, list_instance_objects, read_state
from guards.storage.steps import Refused, StepContext, StorageAction, StorageRecord
from guards.storage.unguarded.reading import read_volumes_on_disks
from guards.storage.volumes import NODE, POD, VOLUME, Volume, read_node, read_volume

_RECORD_SCHEMA = TypeAdapter(list[RecordedInstance])
_POLL_SECONDS = 2
"""The pause between two reads of the Node Leases. A kubelet renews its Lease every 10 s."""
_MAX_POLLS = 8
"""Limits the wait for a dead Node, so that the step still has time to delete the instances of other Clusters."""


def record(call: StepContext) -> StorageRecord:
    """Return the PostgreSQL instances that have a volume on the machine's disks, as JSON values."""
    volumes = read_volumes_on_disks(call.reader)
    instances = rules.find_instances_on_node(call.hook_values["node"], _read_state(call), volumes)
    if not instances:
        return {}
    return {"instances": _RECORD_SCHEMA.dump_python(instances, mode="json")}


def describe(record: StorageRecord) -> str:
    names = ", ".join(str(recorded.instance) for recorded in _parse_record(record))
    return f"the instances {names} with their volumes"


def prepare(call: StepContext, record: StorageRecord) -> list[StorageAction]:
    """Return no actions, because the operator switches the primary over when its Node is cordoned."""
    return []


def plan_disk_rescan(call: StepContext, record: StorageRecord) -> list[StorageAction]:
    """Return no actions, because the operator creates a missing instance without being asked."""
    return []


def release(call: StepContext, record: StorageRecord | None) -> list[StorageAction]:
    """Return no actions, because `prepare` leaves nothing to undo."""
    return []


def await_return(call: StepContext, record: StorageRecord) -> None:
    """Raise Refused until each recorded instance is Ready again."""
    state = _read_state(call)
    for recorded in _parse_record(record):
        rules.require_instance_recovered(state, recorded)


def capacity(call: StepContext, record: StorageRecord) -> list[Capacity]:
    """Count, for each affected Cluster, the instances that have their volumes."""
    state = _read_state(call)
    lost_instances = _parse_record(record)
    volumes = call.reader.list(VOLUME, CLUSTER_WIDE, ANY_LABELS, read_volume)
    return list(successor.measure_capacities(state, lost_instances, volumes))


def discard(call: StepContext, record: StorageRecord) -> list[StorageAction]:
    """Return the next deletions for the recorded instances."""
    lost_instances = _parse_record(record)
    state = _read_state(call)
    live_nodes: set[str] = set()
    if primary_nodes := _nodes_of_primaries(state, lost_instances):
        # A Node that has just died is still reported as Ready, and so is the primary on it.
        live_nodes = _nodes_with_heartbeat(call, primary_nodes)
        state = _read_state(call)  # it may have changed during that wait

    actions: list[StorageAction] = []
    refusals: list[Refused] = []
    for recorded in lost_instances:
        try:
            deletions = list(_plan_deletions(call, state, recorded, lost_instances, live_nodes))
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
            with suppress(Refused):  # `_plan_deletions` raises it again
                nodes.add(rules.require_surviving_primary(state, recorded, lost_instances).node_name)
    return nodes


def _plan_deletions(
    call: StepContext,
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
                f"Node {primary.node_name} of the primary {primary.metadata} sends no heartbeat, so the data of {instance} may "
                f"exist nowhere else; see: kubectl describe node {primary.node_name}"
            )

        for job in list_instance_objects(call.reader, JOB, instance.namespace):
            if job.instance == instance and not job.is_deleting:
                yield _delete_action(call, JOB, job)
        for claim in claims:  # before the pod, or the operator would recreate it
            yield _delete_action(call, CLAIM, claim)

    pod = rules.find_dead_pod(state, recorded)
    if pod:
        yield _delete_action(call, POD, pod)
    if not claims and not pod:
        yield from _plan_volume_deletions(call, state, recorded)


def _plan_volume_deletions(
    call: StepContext, state: PostgresState, recorded: RecordedInstance
) -> Iterator[StorageAction]:
    """Yield the deletions of the instance's PersistentVolumes. Raise Refused until its claims are gone."""
    for claim in state.claims:
        if claim.uid in recorded.claims:
            raise Refused(
                f"claim {claim} is still being deleted; see what uses it: "
                f"kubectl -n {recorded.instance.namespace} describe pvc {claim.name}"
            )
    volumes = call.reader.list(VOLUME, CLUSTER_WIDE, ANY_LABELS, read_volume)
    for volume in rules.find_dead_volumes(recorded, volumes):
        yield _delete_action(call, VOLUME, volume)


def _delete_action(call: StepContext, kind: Kind, target: InstanceObject | Volume) -> StorageAction:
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
                call.get_write_client().delete(kind, namespace, target.name, target.uid, target.resource_version)
        except Conflict as error:
            raise Refused(f"{subject} has changed since it was read") from error

    return StorageAction(f"delete {subject}", apply)


def _nodes_with_heartbeat(call: StepContext, awaited_nodes: set[str]) -> set[str]:
    """Watch the Node Leases until all `awaited_nodes` have renewed theirs, and return the Nodes that did so in time.

    Timestamps are only compared for equality, so a Node with a wrong clock does not affect the result.
    """
    first_renewals = _read_renewals(call)
    renewed = set()
    for _ in range(_MAX_POLLS):
        call.sleep(_POLL_SECONDS)
        for node, renewed_at in _read_renewals(call).items():
            if renewed_at and renewed_at != first_renewals.get(node):
                renewed.add(node)
        if awaited_nodes <= renewed:
            break
    return renewed


def _read_renewals(call: StepContext) -> dict[str, datetime | None]:
    """Return when each Node last renewed its Lease, by the Node's name."""
    return dict(call.reader.list(LEASE, "kube-node-lease", ANY_LABELS, _parse_renewal))


def _parse_renewal(lease: Object) -> tuple[str, datetime | None]:
    return require_str(lease, "metadata", "name"), get_time(lease, "spec", "renewTime")


def _read_state(call: StepContext) -> PostgresState:
    nodes = call.reader.list(NODE, CLUSTER_WIDE, ANY_LABELS, read_node)
    return read_state(call.reader, call.entry.namespace, nodes)


def _parse_record(record: StorageRecord) -> list[RecordedInstance]:
    try:
        return _RECORD_SCHEMA.validate_python(record.get("instances"))
    except ValidationError as error:
        raise Refused("the record of the machine's PostgreSQL instances is not valid", final=True) from error

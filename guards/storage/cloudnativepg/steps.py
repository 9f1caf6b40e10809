"""Record the PostgreSQL instances on a machine's disks. Afterwards, destroy them or wait for their return.

This module implements `guards.storage.steps.StorageSystem`, which documents when each function is called.

Destroying a wiped instance makes the operator clone a new one from the primary. First its Jobs, claims and pod are
deleted, and later its volumes. `rules` decides whether that is safe. Claims are deleted only while a primary on another
machine has the data, and its kubelet is seen to renew its Lease.

The new instance needs a Node and a volume. The replacement stays open until it has bound its volumes (see
`guards.storage.capacity`).
"""

from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from datetime import datetime

from pydantic import TypeAdapter, ValidationError

from guards.kube.access import ANY_LABELS, CLAIM, CLUSTER_WIDE, LEASE, Kind
from guards.kube.errors import Conflict, NotFound
from guards.kube.fields import get_time, require_str
from guards.kube.ports import Object
from guards.shared.messages.remedies import Remedy, Risk, inspection_remedy
from guards.shared.storage import Disks
from guards.storage.capacity import Capacity
from guards.storage.cloudnativepg import rules
from guards.storage.cloudnativepg.model import Cluster, InstanceObject, PostgresState, RecordedInstance
from guards.storage.cloudnativepg.objects import JOB, list_instance_objects, read_current_state
from guards.storage.steps import Refused, StepContext, StorageAction, StorageRecord
from guards.storage.unguarded.reading import read_volumes_on_disks
from guards.storage.volumes import POD, VOLUME, Volume, read_volume

_RECORD_SCHEMA = TypeAdapter(list[RecordedInstance])

_POLL_SECONDS = 2  # the pause between two reads of the Node Leases; a kubelet renews its Lease every 10 s
_MAX_POLLS = 8
"""Limits the wait for a dead Node, so that the step still has time to delete the instances of other Clusters."""


def record(call: StepContext) -> StorageRecord:
    """Return the PostgreSQL instances that have a volume on the machine's disks, as JSON values."""
    volumes = read_volumes_on_disks(call.reader)
    instances = rules.find_instances_on_node(call.hook_values["node"], read_current_state(call), volumes)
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
    state = read_current_state(call)
    for recorded in _parse_record(record):
        rules.require_instance_recovered(state, recorded)


def capacity(call: StepContext, record: StorageRecord) -> list[Capacity]:
    """Count, for each affected Cluster, the instances that have their volumes."""
    state = read_current_state(call)
    lost_instances = _parse_record(record)
    volumes = call.reader.list(VOLUME, CLUSTER_WIDE, ANY_LABELS, read_volume)
    return list(_measure_capacities(state, lost_instances, volumes))


def discard(call: StepContext, record: StorageRecord) -> list[StorageAction]:
    """Return the next deletions for the recorded instances that are lost."""
    lost_instances = _parse_record(record)
    if call.entry.disks is Disks.KEPT:
        state = read_current_state(call)
        lost_instances = [recorded for recorded in lost_instances if not rules.has_returned(state, recorded)]
    return _plan_discard(call, lost_instances)


def _parse_record(record: StorageRecord) -> list[RecordedInstance]:
    try:
        return _RECORD_SCHEMA.validate_python(record.get("instances"))
    except ValidationError as error:
        raise Refused("the record of the machine's PostgreSQL instances is not valid", final=True) from error


def _plan_discard(context: StepContext, lost_instances: Collection[RecordedInstance]) -> list[StorageAction]:
    """Return the deletions that are safe now. Raises Refused if there are none, but some are still needed."""
    state = read_current_state(context)
    live_nodes: set[str] = set()
    if primary_nodes := _nodes_of_primaries(state, lost_instances):
        # A Node that has just died is still reported as Ready, and so is the primary on it.
        live_nodes = _await_heartbeats(context, primary_nodes)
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


def _await_heartbeats(context: StepContext, awaited_nodes: set[str]) -> set[str]:
    """Watch the Node Leases until all `awaited_nodes` have renewed theirs, and return the Nodes that did so in time.

    Timestamps are only compared for equality, so a Node with a wrong clock does not affect the result.
    """
    first_renewals = _read_renewals(context)
    renewed = set()
    for _ in range(_MAX_POLLS):
        context.sleep(_POLL_SECONDS)
        for node, renewed_at in _read_renewals(context).items():
            if renewed_at and renewed_at != first_renewals.get(node):
                renewed.add(node)
        if awaited_nodes <= renewed:
            break
    return renewed


def _read_renewals(context: StepContext) -> dict[str, datetime | None]:
    """Return when each Node last renewed its Lease, by the Node's name."""
    return dict(context.reader.list(LEASE, "kube-node-lease", ANY_LABELS, _parse_renewal))


def _parse_renewal(lease: Object) -> tuple[str, datetime | None]:
    return require_str(lease, "metadata", "name"), get_time(lease, "spec", "renewTime")


def _measure_capacities(
    state: PostgresState, lost: Collection[RecordedInstance], volumes: Iterable[Volume]
) -> Iterator[Capacity]:
    """Yield, for each Cluster that had one of the `lost` instances, how many instances have their volumes.

    The new instance need not be Ready. Cloning its data can take hours, so the health check waits for that instead.
    """
    bound_claims = {volume.claim_uid for volume in volumes if volume.is_bound}
    affected_clusters = {(recorded.instance.namespace, recorded.instance.cluster) for recorded in lost}
    for cluster in state.clusters:
        if (cluster.namespace, cluster.name) in affected_clusters and not cluster.is_hibernated:
            yield from _measure_cluster(state, cluster, bound_claims)


def _measure_cluster(state: PostgresState, cluster: Cluster, bound_claims: Collection[str]) -> Iterator[Capacity]:
    """Yield how many of the Cluster's instances have all their volumes, unless one of those instances is down."""
    claims = [claim for claim in state.claims if claim.cluster_uid == cluster.uid]
    unusable_claims = [claim for claim in claims if claim.is_deleting or claim.uid not in bound_claims]
    provisioned = state.instances_of(cluster) - {claim.instance for claim in unusable_claims}

    # The operator adds no instance while an existing one is down. That instance may have been on another wiped
    # machine, whose step has yet to destroy it, so waiting here could last for ever.
    if not all(state.is_serving(instance) for instance in provisioned):
        return

    unusable_names = [claim.name for claim in unusable_claims]
    lowered_count = max(len(provisioned), 1)  # a Cluster needs at least one instance
    yield Capacity(
        unit=f"instances of PostgreSQL Cluster {cluster} with their volumes",
        usable_count=len(provisioned),
        expected_count=cluster.desired_instance_count,
        shortage_remedies=tuple(_shortage_remedies(cluster, unusable_names)),
        lower_expected_remedy=Remedy(
            f"if {cluster} is to have fewer instances, lower their number",
            cluster.patch_command(instances=lowered_count),
            Risk.SAFEGUARDS,
        ),
    )


def _shortage_remedies(cluster: Cluster, claim_names: list[str]) -> Iterator[Remedy]:
    """Yield how to investigate a missing instance. `claim_names` lists the claims that have no usable volume."""
    kubectl = f"kubectl -n {cluster.namespace}"
    if claim_names:
        text = "see whether a volume is missing, because a static one must be created anew"
        yield inspection_remedy(text, f"{kubectl} describe pvc {' '.join(claim_names)}")

        text = "see whether no Node fits the new instance's affinity, tolerations or requests"
        yield inspection_remedy(text, f"{kubectl} get events --field-selector reason=FailedScheduling")
    yield inspection_remedy("see what the operator waits for", cluster.kubectl_command("describe"))

"""Record the instances on a machine's disks. Afterwards, destroy them or wait for their return.

This module implements `guards.storage.steps.System`, which documents when each function is called. Destroying a wiped
PostgreSQL instance makes the operator clone a new one from the primary. `rules` decides whether that is safe.
"""

from collections.abc import Collection, Iterator
from contextlib import suppress
from datetime import datetime

from pydantic import TypeAdapter, ValidationError

from guards.kube.access import CLAIM, LEASE, Kind
from guards.kube.errors import Conflict, NotFound
from guards.kube.fields import instant, required
from guards.kube.ports import Object
from guards.storage.capacity import Capacity
from guards.storage.cloudnativepg import rules, successor
from guards.storage.cloudnativepg.model import Part, Recorded, State
from guards.storage.cloudnativepg.objects import JOB, parts, read_state
from guards.storage.steps import Action, Call, Record, Refused
from guards.storage.unguarded.reading import volumes_on_disks
from guards.storage.volumes import NODE, POD, VOLUME, Volume, read_node, read_volume

_RECORDED = TypeAdapter(list[Recorded])
_POLL_SECONDS, _POLLS = 2, 8
"""The seconds between two reads of the Node Leases, and their number. A kubelet renews its Lease every 10 s.

The wait for a silent Node must leave time to act on the evidence about the other Clusters.
"""


def record(call: Call) -> Record:
    volumes = volumes_on_disks(call.reader)
    instances = rules.instances_on(call.values["node"], _state(call), volumes)
    if not instances:
        return {}
    return {"instances": _RECORDED.dump_python(instances, mode="json")}


def describe(record: Record) -> str:
    names = ", ".join(str(recorded.instance) for recorded in _recorded(record))
    return f"the instances {names} with their volumes"


def prepare(call: Call, record: Record) -> list[Action]:
    return []  # the operator switches the primary over when its Node is cordoned


def prompt(call: Call, record: Record) -> list[Action]:
    return []  # its controllers keep reconciling


def release(call: Call, record: Record | None) -> list[Action]:
    return []


def await_return(call: Call, record: Record) -> None:
    state = _state(call)
    for recorded in _recorded(record):
        rules.require_return(state, recorded)


def capacity(call: Call, record: Record) -> list[Capacity]:
    return list(successor.capacities(_state(call), _recorded(record), call.reader.list(VOLUME, "", "", read_volume)))


def discard(call: Call, record: Record) -> list[Action]:
    """Return the next deletions for the recorded instances."""
    lost = _recorded(record)
    state = _state(call)
    live_nodes: set[str] = set()
    if primary_nodes := _nodes_of_primaries(state, lost):
        # A Node that has just died is still reported as Ready, and so is the primary on it.
        live_nodes = _nodes_with_heartbeat(call, primary_nodes)
        state = _state(call)  # it may have changed during that wait

    actions: list[Action] = []
    refusals: list[Refused] = []
    for recorded in lost:
        try:
            deletions = list(_deletions(call, state, recorded, lost, live_nodes))
        except Refused as refusal:
            refusals.append(refusal)
        else:
            actions += deletions
    if refusals and not actions:  # one Cluster's trouble must not keep the others from healing
        raise Refused(". ".join(map(str, refusals)), final=all(refusal.final for refusal in refusals))
    return actions


def _nodes_of_primaries(state: State, lost: Collection[Recorded]) -> set[str]:
    """Return the Nodes of the primaries on which the deletion of a claim would rely."""
    nodes = set()
    for recorded in lost:
        if rules.intact_claims(state, recorded):
            with suppress(Refused):  # `_deletions` raises it again
                nodes.add(rules.surviving_primary(state, recorded, lost).node)
    return nodes


def _deletions(
    call: Call, state: State, recorded: Recorded, lost: Collection[Recorded], live_nodes: Collection[str]
) -> Iterator[Action]:
    """Yield the next deletions: Jobs, claims and the pod, then the volumes that the claims have released."""
    instance = recorded.instance
    claims = rules.intact_claims(state, recorded)
    if claims:
        primary = rules.surviving_primary(state, recorded, lost)
        if primary.node not in live_nodes:
            raise Refused(
                f"Node {primary.node} of the primary {primary.part} sends no heartbeat, so the data of {instance} may "
                f"exist nowhere else; see: kubectl describe node {primary.node}"
            )
        for job in parts(call.reader, JOB, instance.namespace):
            if job.instance == instance and not job.deleting:
                yield _deletion(call, JOB, job)
        for claim in claims:  # before the pod, or the operator would recreate it
            yield _deletion(call, CLAIM, claim)
    pod = rules.dead_pod(state, recorded)
    if pod:
        yield _deletion(call, POD, pod)
    if not claims and not pod:
        yield from _volume_deletions(call, state, recorded)


def _volume_deletions(call: Call, state: State, recorded: Recorded) -> Iterator[Action]:
    for claim in state.claims:
        if claim.uid in recorded.claims:
            raise Refused(
                f"claim {claim} is still being deleted; see what uses it: "
                f"kubectl -n {recorded.instance.namespace} describe pvc {claim.name}"
            )
    for volume in rules.dead_volumes(recorded, call.reader.list(VOLUME, "", "", read_volume)):
        yield _deletion(call, VOLUME, volume)


def _deletion(call: Call, kind: Kind, item: Part | Volume) -> Action:
    namespace = item.instance.namespace if isinstance(item, Part) else ""
    subject = f"{kind} {item if namespace else item.name}"

    def apply() -> None:
        try:
            with suppress(NotFound):
                call.changer().delete(kind, namespace, item.name, item.uid, item.version)
        except Conflict as error:
            raise Refused(f"{subject} has changed since it was read") from error

    return Action(f"delete {subject}", apply)


def _nodes_with_heartbeat(call: Call, awaited: set[str]) -> set[str]:
    """Return the Nodes that are seen to renew their Leases. That depends on no Node's clock."""
    first_renewals = dict(call.reader.list(LEASE, "kube-node-lease", "", _renewal))
    renewed = set()
    for _ in range(_POLLS):
        call.sleep(_POLL_SECONDS)
        for node, renewed_at in call.reader.list(LEASE, "kube-node-lease", "", _renewal):
            if renewed_at and renewed_at != first_renewals.get(node):
                renewed.add(node)
        if awaited <= renewed:
            break
    return renewed


def _renewal(lease: Object) -> tuple[str, datetime | None]:
    return required(lease, "metadata", "name"), instant(lease, "spec", "renewTime")


def _state(call: Call) -> State:
    return read_state(call.reader, call.entry.namespace, call.reader.list(NODE, "", "", read_node))


def _recorded(record: Record) -> list[Recorded]:
    try:
        return _RECORDED.validate_python(record.get("instances"))
    except ValidationError as error:
        raise Refused("the record of the machine's PostgreSQL instances is not valid", final=True) from error

"""Record the instances on a machine's disks. Afterwards, destroy them or wait for their return."""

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
from guards.storage.volumes import NODE, POD, VOLUME, Volume, local_volumes, read_node, read_volume

_RECORDED = TypeAdapter(list[Recorded])
_PAUSE, _LOOKS = 2, 8
"""The seconds between two reads of the Node Leases, and their number. A kubelet renews its Lease every 10 s.

The wait for a silent Node must leave time to act on the evidence about the other Clusters.
"""


def record(call: Call) -> Record:
    volumes = local_volumes(call.reader)
    found = rules.instances_on(call.values["node"], _state(call), volumes)
    return {"instances": _RECORDED.dump_python(found, mode="json")} if found else {}


def describe(record: Record) -> str:
    return f"the instances {', '.join(str(each.instance) for each in _recorded(record))} with their volumes"


def prepare(call: Call, record: Record) -> list[Action]:
    return []  # the operator switches the primary over when its Node is cordoned


def prompt(call: Call, record: Record) -> list[Action]:
    return []  # its controllers keep reconciling


def release(call: Call, record: Record | None) -> list[Action]:
    return []


def await_return(call: Call, record: Record) -> None:
    state = _state(call)
    for each in _recorded(record):
        rules.require_return(state, each)


def capacity(call: Call, record: Record) -> list[Capacity]:
    return list(successor.capacities(_state(call), _recorded(record), call.reader.list(VOLUME, "", "", read_volume)))


def discard(call: Call, record: Record) -> list[Action]:
    """Return the deletions for the recorded instances. One Cluster's trouble does not keep the others from healing."""
    lost, state = _recorded(record), _state(call)
    keepers: set[str] = set()
    for each in lost:
        with suppress(Refused):  # raised again below
            keepers |= {rules.keeper_of(state, each, lost).node} if rules.intact_claims(state, each) else set()
    alive = _renewing(call, keepers) if keepers else set()
    state = _state(call) if keepers else state
    actions: list[Action] = []
    refusals: list[Refused] = []
    for each in lost:
        try:
            actions += list(_deletions(call, state, each, lost, alive))
        except Refused as refusal:
            refusals.append(refusal)
    if refusals and not actions:
        raise Refused(". ".join(map(str, refusals)), final=all(each.final for each in refusals))
    return actions


def _deletions(
    call: Call, state: State, recorded: Recorded, lost: Collection[Recorded], alive: Collection[str]
) -> Iterator[Action]:
    """Yield the next deletions: Jobs, claims and the pod, then the volumes that the claims have released."""
    instance = recorded.instance
    if claims := rules.intact_claims(state, recorded):
        keeper = rules.keeper_of(state, recorded, lost)
        if keeper.node not in alive:
            raise Refused(
                f"Node {keeper.node} of the primary {keeper.part} sends no heartbeat, so the data of {instance} may "
                f"exist nowhere else; see: kubectl describe node {keeper.node}"
            )
        jobs = parts(call.reader, JOB, instance.namespace)
        yield from (_deletion(call, JOB, job) for job in jobs if job.instance == instance and not job.deleting)
        yield from (_deletion(call, CLAIM, claim) for claim in claims)  # first, or the pod is recreated
    if pod := rules.dead_pod(state, recorded):
        yield _deletion(call, POD, pod)
    if claims or pod:
        return
    if left := [claim for claim in state.claims if claim.uid in recorded.claims]:
        raise Refused(
            f"claim {left[0]} is still being deleted; see what uses it: "
            f"kubectl -n {instance.namespace} describe pvc {left[0].name}"
        )
    volumes = rules.dead_volumes(recorded, call.reader.list(VOLUME, "", "", read_volume))
    yield from (_deletion(call, VOLUME, each) for each in volumes)


def _deletion(call: Call, kind: Kind, item: Part | Volume) -> Action:
    namespace = item.instance.namespace if isinstance(item, Part) else ""
    what = f"{kind} {item if namespace else item.name}"

    def apply() -> None:
        try:
            with suppress(NotFound):
                call.changer().delete(kind, namespace, item.name, item.uid, item.version)
        except Conflict as error:
            raise Refused(f"{what} has changed since it was read") from error

    return Action(f"delete {what}", apply)


def _renewing(call: Call, nodes: set[str]) -> set[str]:
    """Return the Nodes that are seen to renew their Leases. That depends on no Node's clock."""

    def renewal(lease: Object) -> tuple[str, datetime | None]:
        return required(lease, "metadata", "name"), instant(lease, "spec", "renewTime")

    first, renewed = dict(call.reader.list(LEASE, "kube-node-lease", "", renewal)), set[str]()
    for _ in range(_LOOKS):
        call.sleep(_PAUSE)
        leases = call.reader.list(LEASE, "kube-node-lease", "", renewal)
        renewed |= {name for name, time in leases if time and time != first.get(name)}
        if nodes <= renewed:
            break
    return renewed


def _state(call: Call) -> State:
    return read_state(call.reader, call.entry.namespace, call.reader.list(NODE, "", "", read_node))


def _recorded(record: Record) -> list[Recorded]:
    try:
        return _RECORDED.validate_python(record.get("instances"))
    except ValidationError as error:
        raise Refused("the record of the machine's PostgreSQL instances is not valid", final=True) from error

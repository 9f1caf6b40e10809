"""Record the instances on a machine's disks. Afterwards, destroy them or wait for their return.

This module implements `guards.storage.steps.StorageSystem`, which documents when each function is called. Destroying a
wiped PostgreSQL instance makes the operator clone a new one from the primary. `rules` decides whether that is safe.
"""

from pydantic import TypeAdapter, ValidationError

from guards.kube.access import ANY_LABELS, CLUSTER_WIDE
from guards.storage.capacity import Capacity
from guards.storage.cloudnativepg import rules, successor
from guards.storage.cloudnativepg.deletions import plan_discard
from guards.storage.cloudnativepg.model import RecordedInstance
from guards.storage.cloudnativepg.objects import read_current_state
from guards.storage.steps import Refused, StepContext, StorageAction, StorageRecord
from guards.storage.unguarded.reading import read_volumes_on_disks
from guards.storage.volumes import VOLUME, read_volume

_RECORD_SCHEMA = TypeAdapter(list[RecordedInstance])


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
    return list(successor.measure_capacities(state, lost_instances, volumes))


def discard(call: StepContext, record: StorageRecord) -> list[StorageAction]:
    """Return the next deletions for the recorded instances."""
    return plan_discard(call, _parse_record(record))


def _parse_record(record: StorageRecord) -> list[RecordedInstance]:
    try:
        return _RECORD_SCHEMA.validate_python(record.get("instances"))
    except ValidationError as error:
        raise Refused("the record of the machine's PostgreSQL instances is not valid", final=True) from error

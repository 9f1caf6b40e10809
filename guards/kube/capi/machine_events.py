"""Read the Kubernetes Events in which a control-plane provider explains why it is delaying a Machine's deletion."""

from collections.abc import Iterable
from datetime import datetime

from guards.kube.access import ANY_LABELS, EVENT
from guards.kube.capi.condition_messages import MAX_REASON_CHARS, flatten_message
from guards.kube.capi.control_planes.adapter import Adapter, MachineEvent
from guards.kube.capi.machines import ParsedMachine
from guards.kube.errors import Forbidden, NotServed, Unauthenticated
from guards.kube.fields import creation_time, get_str, get_time
from guards.kube.ports import ManagementCluster, Object


def read_machine_events(
    cluster: ManagementCluster, namespace: str, adapter: Adapter, machines: Iterable[ParsedMachine]
) -> dict[str, MachineEvent] | None:
    """Return, for each control-plane Machine, the provider's newest Kubernetes Event about why its deletion is delayed.

    The keys are Machine names. No request is sent unless some Machine needs an explanation. Return None if listing them
    is forbidden. Raises KubeError.
    """
    names_by_uid_and_reason = {}
    for machine in machines:
        reason = adapter.explaining_event(machine.control_plane_machine) if machine.control_plane_machine else ""
        if reason:
            names_by_uid_and_reason[machine.uid, reason] = machine.name
    if not names_by_uid_and_reason:
        return {}

    def read(item: Object) -> tuple[str, MachineEvent] | None:
        name = names_by_uid_and_reason.get((get_str(item, "regarding", "uid"), get_str(item, "reason")))
        if name is None:
            return None
        return name, MachineEvent(_last_seen(item), flatten_message(get_str(item, "note"), MAX_REASON_CHARS))

    try:
        events = cluster.list(EVENT, namespace, ANY_LABELS, read)
    except Unauthenticated:  # a subclass of Forbidden, but bad credentials must not be ignored
        raise
    except (Forbidden, NotServed):
        return None
    oldest_first = sorted(filter(None, events), key=lambda pair: pair[1].last_seen_at)
    return dict(oldest_first)  # a Machine's newer Event overwrites its older one


def _last_seen(event: Object) -> datetime:
    """Return when an Event last occurred. Which field holds that time depends on the API that created the Event."""
    return (
        get_time(event, "series", "lastObservedTime")
        or get_time(event, "deprecatedLastTimestamp")
        or get_time(event, "eventTime")
        or creation_time(event)
    )

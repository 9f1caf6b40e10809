"""Read the Kubernetes Events in which a control-plane provider explains why it is delaying a Machine's deletion."""

from collections.abc import Iterable

from guards.kube.access import EVENT
from guards.kube.capi.causes import LONGEST_REASON, one_line
from guards.kube.capi.control_planes.adapter import Adapter, MachineEvent
from guards.kube.capi.machines import MachineRow
from guards.kube.errors import Forbidden, NotServed, Unauthenticated
from guards.kube.fields import created, instant, text
from guards.kube.ports import ManagementCluster, Object


def machine_events(
    cluster: ManagementCluster, namespace: str, adapter: Adapter, machines: Iterable[MachineRow]
) -> dict[str, MachineEvent] | None:
    """Return, for each control-plane Machine, the provider's newest Kubernetes Event about why its deletion is delayed.

    The keys are Machine names. No request is sent unless some Machine needs an explanation. Return None if listing them
    is forbidden. Raises KubeError.
    """
    asked = {(m.uid, reason): m.name for m in machines if m.member and (reason := adapter.explaining_event(m.member))}
    if not asked:
        return {}

    def read(item: Object) -> tuple[str, MachineEvent] | None:
        name = asked.get((text(item, "regarding", "uid"), text(item, "reason")))
        if name is None:
            return None
        times = (("series", "lastObservedTime"), ("deprecatedLastTimestamp",), ("eventTime",))
        last_seen = next(filter(None, (instant(item, *path) for path in times)), None) or created(item)
        return name, MachineEvent(last_seen, one_line(text(item, "note"), LONGEST_REASON))

    try:
        found = cluster.list(EVENT, namespace, "", read)
    except Unauthenticated:
        raise
    except (Forbidden, NotServed):
        return None
    return dict(sorted(filter(None, found), key=lambda each: each[1].last_seen))

"""Infer whether a Machine has ever worked, and may therefore hold data.

A condition records only its last transition. If that coincides with the Machine's start, it has not changed since.
"""

from datetime import timedelta

from guards.kube.capi.conditions import Condition, get_condition
from guards.kube.fields import creation_time, get_str, get_time
from guards.kube.ports import Object
from guards.shared.values import Ready

SAME_MOMENT_TOLERANCE = timedelta(seconds=10)
"""Two timestamps that are at most this far apart count as the same moment.

The period is too short for a Node to become Ready, receive data and fail again.
"""


def was_never_available(machine: Object, path: tuple[str, ...]) -> bool:
    """Return whether Available has been False since the Machine was created.

    Ready cannot show that, because it alternates between False and Unknown while a machine starts.
    """
    available = get_condition(machine, path, "Available")
    if available.status is not Ready.FALSE or available.last_transition_at is None:
        return False
    # After a restore from a backup, a condition can be much older than its Machine, which must not count.
    return abs(available.last_transition_at - creation_time(machine)) <= SAME_MOMENT_TOLERANCE


def was_never_ready(machine: Object, node_ready: Condition) -> bool:
    """Return whether the Node has not been Ready since the Machine was created, or since the Node appeared."""
    # A Machine enters the phase Running when its Node is found, and `lastUpdated` is when the phase last changed.
    is_running = get_str(machine, "status", "phase") == "Running"
    found_at = get_time(machine, "status", "lastUpdated") if is_running else None
    if node_ready.status is Ready.TRUE or node_ready.last_transition_at is None:
        return False
    start_times = (creation_time(machine), found_at)
    return any(abs(node_ready.last_transition_at - start) <= SAME_MOMENT_TOLERANCE for start in start_times if start)

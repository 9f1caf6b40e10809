"""Decide whether a machine is still affected by an in-place update.

Cluster API can report that an update has ended before the machine reboots, so the time just after it counts too.
"""

from datetime import datetime, timedelta

from guards.core.model import Machine, Ready
from guards.core.poll import Poll, timestamp_age

UPDATE_SETTLE_TIME = timedelta(seconds=90)
"""How long to wait after an in-place update reports that it has ended.

The reboot that it causes may show only later.
"""
KUBELET_VERSION_TIMEOUT = timedelta(days=1)
"""The longest wait for a machine's kubelet to report its new version after an in-place update.

During the wait, the machine counts as still updating. The wait is limited because a Talos patch can pin the kubelet to
an old version.
"""


def is_in_update(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine is being updated in place, or has not yet recovered from such an update.

    It has recovered once it runs its new version and has been Ready for `UPDATE_SETTLE_TIME`.
    """
    return bool(machine.in_place_update_message) or is_settling_after_update(machine, poll)


def is_settling_after_update(machine: Machine, poll: Poll) -> bool:
    """Return whether the machine has finished an in-place update but is not yet stable.

    It is stable once it runs its new version and has been Ready for `UPDATE_SETTLE_TIME`. Each change of its Ready
    condition restarts that time. Changes later than one progress timeout after the update are ignored.
    """
    update_ended_at = update_end_time(machine)
    if update_ended_at is None:
        return False
    if machine.outdated_kubelet_version and timestamp_age(update_ended_at, poll) < KUBELET_VERSION_TIMEOUT:
        return True

    last_change_at = update_ended_at
    if machine.ready_since:
        last_change_at = max(last_change_at, machine.ready_since)
    is_caused_by_update = last_change_at - update_ended_at < poll.progress_timeout(machine.scope)
    if not is_caused_by_update:
        return False
    return machine.ready_status is not Ready.TRUE or timestamp_age(last_change_at, poll) < UPDATE_SETTLE_TIME


def update_end_time(machine: Machine) -> datetime | None:
    """Return when the machine's last in-place update ended; None if one is running or it never had one."""
    return None if machine.in_place_update_message else machine.update_changed_at

"""Record which hosts have lost their Machine, and whether each Machine left with a permit.

A run may later reboot a freed host, so that Sidero wipes its disks. It does so only if it had permitted the Machine's
removal. That is decided once, at the first poll that sees the Machine leave. Until then, the `left_with_permit`
of its `FreedHost` is None.

A host is *occupied* (stage `IN_USE`) while its Machine exists, and *vacated* (`LEFT` or a later stage) once it is gone.
"""

from collections.abc import Mapping
from dataclasses import replace
from datetime import datetime

from guards.core.freed import FreedHost, HostStage
from guards.core.gate.machines.accounting import REVOCATION_GRACE, find_pool_able_to_use, gate_of, is_permit_for
from guards.core.gate.machines.attribution import has_permit
from guards.core.gate.machines.roster import find_record_pool, is_departing
from guards.core.hosts.peers import without_permitted_peers
from guards.core.hosts.tracking import (
    advance_to_stage,
    can_read_servers,
    find_host_replacement,
    is_host_recorded,
    new_host_entry,
)
from guards.core.model import Machine
from guards.core.permits import MACHINE, Permit
from guards.core.poll import Poll, find_unavailable_machines
from guards.core.replacements import Cause, Replacement
from guards.parameters import Scope

MAX_TRACKED_HOSTS = 20
"""The most hosts without a Machine that the Lease keeps. Hosts that nobody wipes would otherwise pile up."""


def with_departures(poll: Poll) -> Poll:
    """Return the poll with the host of each departing Machine recorded, and those of vanished Machines as LEFT."""
    if not poll.parameters.enforce:
        return poll

    hosts = dict(poll.run_state.freed_hosts)
    for machine in find_unavailable_machines(poll.snapshot):
        if machine.server_name and is_departing(machine) and not is_host_recorded(hosts, machine):
            hosts[machine.server_name] = new_host_entry(poll, machine)
    if not hosts:
        return poll

    hosts = _update_from_machines(poll, hosts)
    hosts = without_permitted_peers(poll, hosts)
    vacated = [host for host in hosts.values() if host.stage is not HostStage.IN_USE]
    for host in vacated[:-MAX_TRACKED_HOSTS]:  # forget the oldest
        del hosts[host.server_name]
    return poll.with_run_state(freed_hosts=hosts)


def _update_from_machines(poll: Poll, hosts: Mapping[str, FreedHost]) -> dict[str, FreedHost]:
    """Return the hosts that are still to be tracked, updated with what has become of their Machines."""
    machines_by_name = {machine.name: machine for machine in poll.snapshot.machines}
    occupied_servers = {machine.server_name for machine in poll.snapshot.machines}
    tracked = {}
    for server_name, host in hosts.items():
        if machine := machines_by_name.get(host.machine_name):
            tracked[server_name] = _update_occupied_host(poll, host, machine)
        elif server_name not in occupied_servers and _is_worth_tracking(poll, host):
            tracked[server_name] = _update_vacated_host(poll, host)
    return tracked


def _is_worth_tracking(poll: Poll, host: FreedHost) -> bool:
    """Return whether the host has only just been vacated, its Server can be watched, or its replacement is open."""
    return host.stage is HostStage.IN_USE or can_read_servers(poll) or find_host_replacement(poll, host) is not None


def _update_occupied_host(poll: Poll, host: FreedHost, machine: Machine) -> FreedHost:
    if host.left_with_permit is None and is_departing(machine):
        host = replace(host, left_with_permit=_is_leaving_with_permit(poll, host, machine))
    # A maintenance annotation cannot stop a deletion, but still prevents the reboot.
    return replace(host, is_under_maintenance=bool(machine.maintenance_annotations))


def _update_vacated_host(poll: Poll, host: FreedHost) -> FreedHost:
    if host.left_with_permit is None:
        host = replace(host, left_with_permit=_has_vanished_with_permit(poll, host))
    if host.stage is HostStage.IN_USE:
        return advance_to_stage(poll, host, HostStage.LEFT)
    return host


def _is_leaving_with_permit(poll: Poll, host: FreedHost, machine: Machine) -> bool:
    """Return whether a permit covers the departure of a Machine that still exists."""
    record = find_host_replacement(poll, host)
    if record is None or not has_permit(poll, machine):
        return False
    left_at = machine.deleting_since or poll.snapshot.server_time
    return not _had_permits_lapsed(poll, host, record, left_at)


def _has_vanished_with_permit(poll: Poll, host: FreedHost) -> bool:
    """Return whether a permit covered the departure of a Machine that was gone before any poll saw it leave."""
    record = find_host_replacement(poll, host)
    if record is None:
        return False
    if record.name == host.machine_name:
        had_permit = record.cause is Cause.PERMIT
    else:
        # The removal of a successor reuses the record of its predecessor, and so its cause.
        had_permit = any(_is_successors_permit(poll, host, record, permit) for permit in gate_of(poll.snapshot).permits)
    return had_permit and not _had_permits_lapsed(poll, host, record, left_at=poll.snapshot.server_time)


def _is_successors_permit(poll: Poll, host: FreedHost, record: Replacement, permit: Permit) -> bool:
    """Return whether the permit names the host's Machine, or was granted to its pool since that Machine was next."""
    if permit.kind == MACHINE:
        return permit.name == host.machine_name
    if host.scope is not Scope.WORKERS or permit.granted_at is None:
        return False
    # Its own MachineSet may have been deleted with its last Machine.
    for pool in poll.snapshot.pools:
        is_of_pool = any(is_permit_for(permit, machine_set) for machine_set in pool.machine_sets)
        if is_of_pool and pool is not find_record_pool(poll, record):
            return False
    return permit.granted_at >= host.stage_since.replace(microsecond=0)  # a permit has whole seconds


def _had_permits_lapsed(poll: Poll, host: FreedHost, record: Replacement, left_at: datetime) -> bool:
    """Return whether the Machine or its pool had permits, but all had been revoked unused when the Machine left.

    For example, the run revokes the permit, and an operator deletes the Machine ten minutes later.
    """
    pool = find_record_pool(poll, record)
    permits = []
    for permit in gate_of(poll.snapshot).permits:
        if permit.kind == MACHINE and permit.name == host.machine_name:
            permits.append(permit)
        elif pool and any(is_permit_for(permit, machine_set) for machine_set in pool.machine_sets):
            if find_pool_able_to_use(permit, poll.snapshot) is None and not _has_same_override(poll, permit):
                return False  # the MachineSet's controller has used it
            permits.append(permit)
    return bool(permits) and all(_had_lapsed_by(permit, left_at) for permit in permits)


def _has_same_override(poll: Poll, permit: Permit) -> bool:
    """Return whether an override, even an expired one, allowed the same write. The controller may have used that."""
    for override in gate_of(poll.snapshot).overrides:
        if (override.name, override.as_permit.generation) == (permit.name, permit.generation):
            return True
    return False


def _had_lapsed_by(permit: Permit, time: datetime) -> bool:
    """Return whether the permit had been revoked for so long at `time` that no late write could still use it."""
    return permit.revoked_at is not None and time - permit.revoked_at >= REVOCATION_GRACE

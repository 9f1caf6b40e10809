"""Follow each freed host in `HostState.freed_hosts` until it is wiped.

Sidero, the bare-metal provider, represents each host as a Server. It must wipe a freed host before the successor can
use it, and does so at the next network boot. If the host has no BMC (remote power control), a person or the run must
reboot it. A host passes through these stages (`HostStage`):

1. IN_USE: its Machine is about to get a permit (see `with_next_hosts`), or has begun to leave (see `with_departures`).
2. LEFT: its Machine is gone.
3. RELEASED: Sidero no longer reports its Server as in use.
4. REBOOTED: a run has requested a reboot. RETURNED follows if the old installation comes up again.
5. WIPING: Sidero's agent is erasing its disks.

The host is forgotten once its Server is clean or bound again, or turns out to have a BMC.

A host is *occupied* while its Machine exists, and *vacated* once that is gone.
"""

from collections.abc import Mapping
from dataclasses import replace
from datetime import datetime

from guards.core.freed import FreedHost, HostStage, ServerState
from guards.core.gate.machines.accounting import (
    REVOCATION_GRACE,
    find_pool_able_to_use,
    gate_of,
    is_permit_for,
    machines_pending_removal,
)
from guards.core.gate.machines.attribution import has_permit
from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.machines.roster import find_record_pool, is_departing, may_be_withdrawn
from guards.core.gate.plan import plan
from guards.core.gate.replacements.records import open_replacements
from guards.core.model import Machine
from guards.core.observations import Progress
from guards.core.permits import MACHINE, Permit
from guards.core.poll import Poll, find_unavailable_machines
from guards.core.replacements import Replacement
from guards.core.run_state import RunState
from guards.parameters import Scope
from guards.shared.preconditions import Probe
from guards.shared.values import Ready

_MAX_TRACKED_HOSTS = 20
"""The most hosts without a Machine that the Lease keeps. Hosts that nobody wipes would otherwise pile up."""

_MAX_STORED_PEERS = 20
"""The most peers whose names are stored in the Lease. The limit does not apply to a host that a run will reboot."""


def with_next_hosts(poll: Poll) -> Poll:
    """Return the poll with an entry in `freed_hosts` for each Machine that has a permit, or may get one now.

    A Machine in service that is no longer next loses its entry.

    Before a run reboots a freed host to have it wiped, it checks that the same installation still answers. The
    installation must be recorded while its Machine is in service. Later, the successor could be the one that answers,
    at the same address and with the same UUID.
    """
    hosts = _hosts_out_of_service(poll)
    allowed = _allowed_machines(poll)
    for machine in allowed + _pending_machines(poll):
        if not machine.server_name or is_departing(machine):
            continue
        host = _identify_host(poll, machine)
        # If a peer fails and the permit is revoked, the controller may still use it. Keep the earlier list of peers
        # then, so that the failure counts as a risk to the data.
        hosts[machine.server_name] = with_peers(poll, host) if machine in allowed else host
    return _with_hosts(poll, hosts)


def _hosts_out_of_service(poll: Poll) -> dict[str, FreedHost]:
    """Return the recorded hosts whose Machine is leaving or gone, by Server name."""
    in_service = {machine.name for machine in poll.snapshot.machines if not is_departing(machine)}
    return {
        server: host for server, host in poll.run_state.hosts.freed_hosts.items() if host.machine_name not in in_service
    }


def _allowed_machines(poll: Poll) -> list[Machine]:
    """Return the machines whose removal the gate's plan allows at this poll."""
    machines: list[Machine] = []
    for turn in plan(poll):
        for removal in turn.allowed_removals:
            machines += removal.machines
    return machines


def _pending_machines(poll: Poll) -> list[Machine]:
    """Return the machines that a controller may remove with a permit that it already has."""
    return [machine for pool in poll.snapshot.pools for machine in machines_pending_removal(poll, pool)]


def _identify_host(poll: Poll, machine: Machine) -> FreedHost:
    """Return the entry for the machine's host, with the installation that has answered at this poll, if any."""
    recorded = poll.run_state.hosts.freed_hosts
    host = recorded[machine.server_name] if _is_host_recorded(recorded, machine) else _new_host_entry(poll, machine)

    installation = poll.snapshot.probe_results.installations.get(machine.name)
    if installation is None:
        return host
    # Move the address that has answered to the front.
    addresses = tuple(dict.fromkeys((installation.address, *host.addresses)))
    return replace(host, installation_id=installation.node_identity, addresses=addresses)


def with_departures(poll: Poll) -> Poll:
    """Return the poll with the host of each departing Machine recorded, and those of vanished Machines as LEFT.

    A run may later reboot a freed host, so that Sidero wipes its disks. It does so only if it had permitted the
    Machine's removal. That is decided once, at the first poll that sees the Machine leave for good. Until then,
    the `left_with_permit` of its `FreedHost` is None.
    """
    if not poll.parameters.enforce:
        return poll

    hosts = dict(poll.run_state.hosts.freed_hosts)
    for machine in find_unavailable_machines(poll.snapshot):
        if machine.server_name and is_departing(machine) and not _is_host_recorded(hosts, machine):
            hosts[machine.server_name] = _new_host_entry(poll, machine)
    if not hosts:
        return poll

    hosts = _update_from_machines(poll, hosts)
    hosts = without_permitted_peers(poll, hosts)
    vacated = [host for host in hosts.values() if host.stage is not HostStage.IN_USE]
    for host in vacated[:-_MAX_TRACKED_HOSTS]:  # forget the oldest
        del hosts[host.server_name]
    return _with_hosts(poll, hosts)


def _update_from_machines(poll: Poll, hosts: Mapping[str, FreedHost]) -> dict[str, FreedHost]:
    """Return the hosts that are still to be tracked, updated with what has become of their Machines."""
    occupied_servers = {machine.server_name for machine in poll.snapshot.machines}
    tracked = {}
    for server_name, host in hosts.items():
        if machine := poll.snapshot.find_machine(host.machine_name):
            tracked[server_name] = _update_occupied_host(poll, host, machine)
        elif server_name not in occupied_servers and _is_worth_tracking(poll, host):
            tracked[server_name] = _update_vacated_host(poll, host)
    return tracked


def _is_worth_tracking(poll: Poll, host: FreedHost) -> bool:
    """Return whether the host has only just been vacated, its Server can be watched, or its replacement is open."""
    return host.stage is HostStage.IN_USE or can_read_servers(poll) or find_host_replacement(poll, host) is not None


def _update_occupied_host(poll: Poll, host: FreedHost, machine: Machine) -> FreedHost:
    if host.left_with_permit is None and is_departing(machine) and not may_be_withdrawn(poll, machine):
        host = replace(host, left_with_permit=_is_leaving_with_permit(poll, host, machine))
    # A maintenance annotation cannot stop a deletion, but still prevents the reboot.
    return replace(host, is_under_maintenance=bool(machine.maintenance_annotations))


def _update_vacated_host(poll: Poll, host: FreedHost) -> FreedHost:
    if host.left_with_permit is None:
        host = replace(host, left_with_permit=_has_vanished_with_permit(poll, host))
    if host.stage is HostStage.IN_USE:
        return _advance_to_stage(poll, host, HostStage.LEFT)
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
        had_permit = record.cause.is_permitted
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


def with_servers(poll: Poll, servers: Mapping[str, ServerState]) -> Poll:
    """Return the poll with each vacated host advanced or forgotten, according to the state of its Sidero Server."""
    hosts = dict(poll.run_state.hosts.freed_hosts)
    progress = dict(poll.run_state.progress.last_progress_by_scope)
    for host in vacated_hosts(poll):
        server = servers.get(host.server_name)
        if server is None or not server.accepted or server.has_power_management:
            del hosts[host.server_name]  # an operator has withdrawn it, or Sidero reboots it
        elif server.is_clean or server.has_server_binding:
            del hosts[host.server_name]
            progress[host.scope] = Progress(poll.now, f"Server {host.server_name} is clean or bound again")
        elif server.is_wiping and host.stage is not HostStage.WIPING:
            hosts[host.server_name] = _advance_to_stage(poll, host, HostStage.WIPING)
            progress[host.scope] = Progress(poll.now, f"the wipe of Server {host.server_name} began")
        elif host.stage is HostStage.LEFT and server.in_use:
            hosts[host.server_name] = replace(host, reboot_blocked_reason="Sidero still reports it as in use")
        elif host.stage is HostStage.LEFT:
            hosts[host.server_name] = _advance_to_stage(poll, host, HostStage.RELEASED)
    poll = _with_hosts(poll, hosts)
    if progress == poll.run_state.progress.last_progress_by_scope:
        return poll
    return poll.with_run_state(progress=replace(poll.run_state.progress, last_progress_by_scope=progress))


def with_host(poll: Poll, host: FreedHost) -> Poll:
    return _with_hosts(poll, {**poll.run_state.hosts.freed_hosts, host.server_name: host})


def _with_hosts(poll: Poll, hosts: Mapping[str, FreedHost]) -> Poll:
    if list(hosts.items()) == list(poll.run_state.hosts.freed_hosts.items()):  # their order is that of their age
        return poll
    return poll.with_run_state(hosts=replace(poll.run_state.hosts, freed_hosts=hosts))


def _new_host_entry(poll: Poll, machine: Machine) -> FreedHost:
    """Return a new entry for the machine's host. Addresses that another Machine lists too come last."""
    # A virtual IP is listed on the Machine that holds it, and moves to another one.
    shared: set[str] = set()
    for other in poll.snapshot.machines:
        if other is not machine:
            shared.update(other.addresses)
    return FreedHost(
        server_name=machine.server_name,
        machine_name=machine.name,
        node_name=machine.node_name,
        scope=machine.scope,
        addresses=tuple(sorted(machine.addresses, key=lambda address: address in shared)),
        stage=HostStage.IN_USE,
        stage_since=poll.snapshot.server_time,
    )


def _advance_to_stage(poll: Poll, host: FreedHost, stage: HostStage) -> FreedHost:
    """Return the host moved to this stage."""
    return replace(host, stage=stage, stage_since=poll.snapshot.server_time, reboot_blocked_reason="")


def _is_host_recorded(hosts: Mapping[str, FreedHost], machine: Machine) -> bool:
    return machine.server_name in hosts and hosts[machine.server_name].machine_name == machine.name


def vacated_hosts(poll: Poll) -> list[FreedHost]:
    """Return the hosts whose Machine is gone, oldest first."""
    return [host for host in poll.run_state.hosts.freed_hosts.values() if host.stage is not HostStage.IN_USE]


def find_host_replacement(poll: Poll, host: FreedHost) -> Replacement | None:
    """Return the open replacement in which the host's Machine has left."""
    for record in open_replacements(poll):
        # If a MachineHealthCheck deletes the waiting successor, only the record's name still refers to this Machine.
        if record.removal_started_at and host.machine_name in (record.removed_machine_name, record.name):
            return record
    return None


def is_needed_for_successor(poll: Poll, host: FreedHost) -> bool:
    """Return whether a new Machine is to take the place of the one that has left this host."""
    record = find_host_replacement(poll, host)
    return record is not None and not record.is_scale_down


def can_read_servers(poll: Poll) -> bool:
    """Return whether the run may read Sidero's Servers. Only `preconditions.hosts` grants that."""
    return Probe.HOSTS in poll.parameters.preconditions.probes


def is_any_host_awaited(poll: Poll) -> bool:
    """Return whether any Machine is waiting for a host."""
    unavailable = exclude_deleting(find_unavailable_machines(poll.snapshot))
    return any(not machine.has_host for machine in unavailable)


def record_awaited_hosts(poll: Poll) -> RunState:
    """Record the current time if a Machine is waiting for a freed host.

    The Machine's startup time counts from then, so that a long wait for a host does not make it look failed.
    """
    machines = {machine.name for machine in poll.snapshot.machines}
    is_any_freed = any(host.machine_name not in machines for host in poll.run_state.hosts.freed_hosts.values())
    if is_any_freed and can_read_servers(poll) and is_any_host_awaited(poll):
        return replace(poll.run_state, hosts=replace(poll.run_state.hosts, host_awaited_at=poll.snapshot.server_time))
    return poll.run_state


def down_machine_names(poll: Poll) -> list[str]:
    """Return the Machines that may hold data and whose Node is not known to be Ready, apart from those that leave."""
    down = []
    for machine in poll.snapshot.machines:
        has_served = bool(machine.node_name) and not machine.was_node_never_ready
        if has_served and not _is_up(machine) and not is_departing(machine):
            down.append(machine.name)
    return down


def serving_machine_names(poll: Poll) -> list[str]:
    """Return the names of the Machines whose Node is known to be Ready, apart from those that leave."""
    return [machine.name for machine in poll.snapshot.machines if _is_up(machine) and not is_departing(machine)]


def _is_up(machine: Machine) -> bool:
    if machine.paused:
        return False  # a pause freezes the status
    return bool(machine.node_name) and machine.node_ready_status is Ready.TRUE


def with_peers(poll: Poll, host: FreedHost) -> FreedHost:
    """Return the host with the names of the Machines that are serving now, and of those that are down.

    These are the host's "peers". The checks that allowed the removal relied on the peers' copies of the data. Before
    the freed host is wiped, `last_copies` compares the peers with this record, to find any that have been lost since.

    `ready_peer_names` is None if there are too many names to store.
    """
    serving = tuple(serving_machine_names(poll))
    may_be_rebooted = bool(host.installation_id)  # a run reboots only a host whose Talos installation it has identified
    is_worth_storing = may_be_rebooted or len(serving) <= _MAX_STORED_PEERS
    return replace(
        host,
        already_down_peer_names=tuple(down_machine_names(poll)),
        ready_peer_names=serving if is_worth_storing else None,
    )


def without_permitted_peers(poll: Poll, hosts: Mapping[str, FreedHost]) -> dict[str, FreedHost]:
    """Return the hosts without those `ready_peer_names` that have left in good health and with a permit.

    With a budget above one, a second machine may go before the first host is wiped, and that is not a failure. A peer
    that was removed because it was broken stays listed: its copies were lost before it got its permit.
    """
    safely_removed = _safely_removed_names(poll, hosts)
    updated = dict(hosts)
    for server, host in hosts.items():
        if host.ready_peer_names:
            still_expected = tuple(name for name in host.ready_peer_names if name not in safely_removed)
            updated[server] = replace(host, ready_peer_names=still_expected)
    return updated


def _safely_removed_names(poll: Poll, hosts: Mapping[str, FreedHost]) -> set[str]:
    """Return the names of the Machines that were Ready when they left with a permit."""
    recorded = {host.machine_name for host in hosts.values() if host.ready_peer_names}
    names = {host.machine_name for host in hosts.values() if host.left_with_permit and _was_up_at_permit(host)}

    # A machine for which no peers were recorded is judged by its current state.
    for machine in poll.snapshot.machines:
        if machine.name in recorded:
            continue
        if is_departing(machine) and _is_up(machine) and has_permit(poll, machine):
            names.add(machine.name)
    return names


def _was_up_at_permit(host: FreedHost) -> bool:
    """Return whether the host's own Machine was Ready. `with_peers` lists every Ready Machine, including that one."""
    return host.ready_peer_names is not None and host.machine_name in host.ready_peer_names

"""Maintain `RunState.freed_hosts`: record a host while its Machine exists, and follow it until it is wiped.

Sidero, the bare-metal provider, represents each host as a Server. It must wipe a freed host before the successor can
use it, and does so at the next network boot. If the host has no BMC (remote power control), a person or the run must
reboot it. That reboot destroys the data, so the run collects the facts here that it needs to decide on it.

A host passes through these stages (`HostStage`):

1. IN_USE: its Machine is about to get a permit (`with_next_hosts`), or has begun to leave (`with_departures`).
2. LEFT: its Machine is gone.
3. RELEASED: Sidero no longer reports its Server as in use (`with_servers`).
4. REBOOTED: a run has requested a reboot. RETURNED follows if the old installation comes up again.
5. WIPING: Sidero's agent is erasing its disks.

The host is forgotten once its Server is clean or bound again, or turns out to have a BMC.

A poll calls the functions in this order. None of them changes its arguments or the cluster.

- `build_poll` calls `record_awaited_hosts` and then `with_departures`, which moves hosts from IN_USE to LEFT.
- `HostKeeper.track_hosts` calls `with_next_hosts` and then, if it has read the Servers, `with_servers`, which moves
  hosts to RELEASED or WIPING.

A host is *vacated* from stage 2 on. Its *installation* is the ID of the Talos installation that ran on it before the
permit. Its *peers* are the cluster's other Machines, which may have the other copies of its data.
"""

from collections.abc import Mapping
from dataclasses import replace

from guards.core.freed import FreedHost, HostStage, ServerState
from guards.core.gate.conditions.records import open_replacements
from guards.core.gate.machines.accounting import REVOCATION_GRACE, find_pool_able_to_use, gate_of, is_permit_for
from guards.core.gate.machines.attribution import has_permit
from guards.core.gate.machines.order import exclude_deleting
from guards.core.gate.machines.roster import find_record_pool, is_departing
from guards.core.gate.machines.worst_case import machines_pending_removal
from guards.core.gate.plan import plan
from guards.core.hosts.peers import with_peers, without_permitted_peers
from guards.core.model import Machine, Snapshot
from guards.core.observations import Progress
from guards.core.permits import MACHINE, Permit
from guards.core.poll import Poll, find_unavailable_machines
from guards.core.replacements import Cause, Replacement
from guards.core.run_state import RunState
from guards.shared.preconditions import Probe, parse_probes

MAX_TRACKED_HOSTS = 20
"""The most hosts without a Machine that the Lease keeps. Hosts that nobody wipes would otherwise pile up."""


def vacated_hosts(poll: Poll) -> list[FreedHost]:
    """Return the hosts whose Machine is gone, oldest first."""
    return [host for host in poll.run_state.freed_hosts.values() if host.stage is not HostStage.IN_USE]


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
    return Probe.HOSTS in parse_probes(poll.parameters.preconditions)


def is_any_host_awaited(poll: Poll) -> bool:
    """Return whether any Machine is waiting for a host."""
    unavailable = exclude_deleting(find_unavailable_machines(poll.snapshot))
    return any(not machine.has_host for machine in unavailable)


def record_awaited_hosts(poll: Poll) -> RunState:
    """Record the current time if a Machine is waiting for a freed host.

    The Machine's startup time counts from then, so that a long wait for a host does not make it look failed.
    """
    machines = {machine.name for machine in poll.snapshot.machines}
    is_any_freed = any(host.machine_name not in machines for host in poll.run_state.freed_hosts.values())
    if is_any_freed and can_read_servers(poll) and is_any_host_awaited(poll):
        return replace(poll.run_state, host_awaited_at=poll.snapshot.server_time)
    return poll.run_state


def with_departures(poll: Poll) -> Poll:
    """Return the poll with the host of each departing Machine recorded, and those of vanished Machines as LEFT."""
    if not poll.parameters.enforce:
        return poll

    hosts = dict(poll.run_state.freed_hosts)
    for machine in find_unavailable_machines(poll.snapshot):
        if machine.server_name and is_departing(machine) and not _is_recorded(hosts, machine):
            hosts[machine.server_name] = _new_host_entry(poll, machine)
    if not hosts:
        return poll

    hosts = without_permitted_peers(poll, _update_from_machines(poll, hosts))
    vacated = [host for host in hosts.values() if host.stage is not HostStage.IN_USE]
    for host in vacated[:-MAX_TRACKED_HOSTS]:  # forget the oldest
        del hosts[host.server_name]
    return poll.with_run_state(freed_hosts=hosts)


def _update_from_machines(poll: Poll, hosts: Mapping[str, FreedHost]) -> dict[str, FreedHost]:
    """Return the hosts that are still to be tracked, updated with what has become of their Machines.

    `host.permitted` is None until the Machine begins to leave. It is decided once, at the first poll that sees this.
    """
    machines = {machine.name: machine for machine in poll.snapshot.machines}
    occupied = {machine.server_name for machine in poll.snapshot.machines}
    tracked = {}
    for server, host in hosts.items():
        owner = machines.get(host.machine_name)
        if host.left_with_permit is None and (owner is None or is_departing(owner)):
            host = replace(host, left_with_permit=_left_with_a_permit(poll, host, owner))

        if owner is not None:  # a maintenance annotation cannot stop a deletion, but still prevents the reboot
            host = replace(host, is_under_maintenance=bool(owner.maintenance_annotations))
        elif server in occupied:
            continue  # another Machine has the host now
        elif host.stage is HostStage.IN_USE:
            host = _advance_to_stage(poll, host, HostStage.LEFT)
        elif not can_read_servers(poll) and find_host_replacement(poll, host) is None:
            continue  # nothing shows that this host lacks a BMC, and no Machine waits for it
        tracked[server] = host
    return tracked


def _left_with_a_permit(poll: Poll, host: FreedHost, machine: Machine | None) -> bool:
    """Return whether a permit covered the departure that this poll first sees. `machine` is None if it is gone.

    The cause in the replacement's record is not enough. It outlasts a revoked permit, and the removal of a successor
    reuses the record.
    """
    record = find_host_replacement(poll, host)
    if record is None:
        return False
    if machine is None:
        had_permit = record.name == host.machine_name and record.cause is Cause.PERMIT
    else:
        had_permit = has_permit(poll, machine)
    return had_permit and not _left_after_revocation(poll, host, record, machine)


def _left_after_revocation(poll: Poll, host: FreedHost, record: Replacement, machine: Machine | None) -> bool:
    """Return whether the Machine may have left when its permit was no longer usable.

    For example, the run has revoked the permit, and an operator deletes the Machine ten minutes later. A MachineSet's
    permit counts as lapsed only if the controller has not used it.
    """
    snapshot = poll.snapshot
    left_at = snapshot.server_time
    if machine is not None and machine.deleting_since:
        left_at = machine.deleting_since
    pool = find_record_pool(poll, record)

    permits_lapsed = []
    for permit in gate_of(snapshot).permits:
        had_ended = permit.revoked_at is not None and left_at - permit.revoked_at >= REVOCATION_GRACE
        if (permit.kind, permit.name) == (MACHINE, host.machine_name):
            permits_lapsed.append(had_ended)
        elif pool and any(is_permit_for(permit, machine_set) for machine_set in pool.machine_sets):
            permits_lapsed.append(had_ended and _is_unused(permit, snapshot))
    return bool(permits_lapsed) and all(permits_lapsed)


def _is_unused(permit: Permit, snapshot: Snapshot) -> bool:
    return find_pool_able_to_use(permit, snapshot) is not None


def with_next_hosts(poll: Poll) -> Poll:
    """Return the poll with the host of each Machine that may get a permit now, and the installation that runs on it.

    An installation is recorded only while its Machine is in service. Later, the successor could be the one that
    answers, at the same address and with the same UUID.

    The entries of Machines in service are selected anew at each poll, so one that is no longer next loses its entry.
    """
    staying_names = {machine.name for machine in poll.snapshot.machines if not is_departing(machine)}
    recorded_hosts = poll.run_state.freed_hosts
    hosts = {server: host for server, host in recorded_hosts.items() if host.machine_name not in staying_names}
    allowed = _allowed_machines(poll)

    for machine in _next_machines(poll, allowed):
        if not machine.server_name or is_departing(machine):
            continue
        if _is_recorded(recorded_hosts, machine):
            host = recorded_hosts[machine.server_name]
        else:
            host = _new_host_entry(poll, machine)

        host = _with_installation(poll, host, machine)
        # If a peer fails and the permit is revoked, the controller may still use it. Keep the earlier list of peers
        # then, so that the failure counts as a risk to the data.
        if machine in allowed:
            host = with_peers(poll, host)
        hosts[machine.server_name] = host
    return poll.with_run_state(freed_hosts=hosts)


def _next_machines(poll: Poll, allowed: list[Machine]) -> list[Machine]:
    next_machines = list(allowed)
    for pool in poll.snapshot.pools:
        next_machines += machines_pending_removal(poll, pool)
    return next_machines


def _with_installation(poll: Poll, host: FreedHost, machine: Machine) -> FreedHost:
    """Return the host with the installation that has answered for its machine, if any."""
    if answer := poll.snapshot.probe_results.installations.get(machine.name):
        # Move the address that has answered to the front.
        addresses = tuple(dict.fromkeys((answer.address, *host.addresses)))
        host = replace(host, installation_id=answer.node_identity, addresses=addresses)
    return host


def _allowed_machines(poll: Poll) -> list[Machine]:
    """Return the machines whose removal the gate's plan allows at this poll."""
    machines: list[Machine] = []
    for turn in plan(poll):
        for removal in turn.allowed_removals:
            machines += removal.machines
    return machines


def with_servers(poll: Poll, servers: Mapping[str, ServerState]) -> Poll:
    """Return the poll with each vacated host advanced or forgotten, according to the state of its Sidero Server."""
    hosts = dict(poll.run_state.freed_hosts)
    progress = dict(poll.run_state.last_progress_by_scope)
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
    return poll.with_run_state(freed_hosts=hosts, last_progress_by_scope=progress)


def with_host(poll: Poll, host: FreedHost) -> Poll:
    return poll.with_run_state(freed_hosts={**poll.run_state.freed_hosts, host.server_name: host})


def _is_recorded(hosts: Mapping[str, FreedHost], machine: Machine) -> bool:
    return machine.server_name in hosts and hosts[machine.server_name].machine_name == machine.name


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

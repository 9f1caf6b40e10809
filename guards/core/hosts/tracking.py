"""Follow each freed host in `RunState.freed_hosts` until it is wiped.

Sidero, the bare-metal provider, represents each host as a Server. It must wipe a freed host before the successor can
use it, and does so at the next network boot. If the host has no BMC (remote power control), a person or the run must
reboot it. A host passes through these stages (`HostStage`):

1. IN_USE: its Machine is about to get a permit (see `next_hosts`), or has begun to leave (see `departures`).
2. LEFT: its Machine is gone.
3. RELEASED: Sidero no longer reports its Server as in use.
4. REBOOTED: a run has requested a reboot. RETURNED follows if the old installation comes up again.
5. WIPING: Sidero's agent is erasing its disks.

The host is forgotten once its Server is clean or bound again, or turns out to have a BMC.
"""

from collections.abc import Mapping
from dataclasses import replace

from guards.core.freed import FreedHost, HostStage, ServerState
from guards.core.gate.conditions.records import open_replacements
from guards.core.gate.machines.order import exclude_deleting
from guards.core.model import Machine
from guards.core.observations import Progress
from guards.core.poll import Poll, find_unavailable_machines
from guards.core.replacements import Replacement
from guards.core.run_state import RunState
from guards.shared.preconditions import Probe, parse_probes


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
            hosts[host.server_name] = advance_to_stage(poll, host, HostStage.WIPING)
            progress[host.scope] = Progress(poll.now, f"the wipe of Server {host.server_name} began")
        elif host.stage is HostStage.LEFT and server.in_use:
            hosts[host.server_name] = replace(host, reboot_blocked_reason="Sidero still reports it as in use")
        elif host.stage is HostStage.LEFT:
            hosts[host.server_name] = advance_to_stage(poll, host, HostStage.RELEASED)
    return poll.with_run_state(freed_hosts=hosts, last_progress_by_scope=progress)


def with_host(poll: Poll, host: FreedHost) -> Poll:
    return poll.with_run_state(freed_hosts={**poll.run_state.freed_hosts, host.server_name: host})


def new_host_entry(poll: Poll, machine: Machine) -> FreedHost:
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


def advance_to_stage(poll: Poll, host: FreedHost, stage: HostStage) -> FreedHost:
    """Return the host moved to this stage."""
    return replace(host, stage=stage, stage_since=poll.snapshot.server_time, reboot_blocked_reason="")


def is_host_recorded(hosts: Mapping[str, FreedHost], machine: Machine) -> bool:
    return machine.server_name in hosts and hosts[machine.server_name].machine_name == machine.name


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

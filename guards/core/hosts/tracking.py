"""Maintain `RunState.freed_hosts`: record a host while its Machine exists, and follow it until it is wiped."""

from collections.abc import Mapping
from dataclasses import replace

from guards.core.freed import FreedHost, HostStage, ServerState
from guards.core.gate.conditions.records import open_replacements
from guards.core.gate.machines.accounting import expected_to_go
from guards.core.gate.machines.order import living
from guards.core.gate.machines.roster import is_departing
from guards.core.gate.plan import plan
from guards.core.model import Machine
from guards.core.poll import Poll, others
from guards.core.replacements import Replacement
from guards.core.run_state import Progress, RunState
from guards.shared.preconditions import Probe, parse_probes

MOST_HOSTS = 20
"""The Lease keeps this many hosts whose Machine is gone. Those that nobody wipes would otherwise add up."""


def left_hosts(poll: Poll) -> list[FreedHost]:
    """Return the hosts whose Machine is gone, oldest first."""
    return [host for host in poll.memory.freed_hosts.values() if host.stage is not HostStage.IN_USE]


def replacement_of(poll: Poll, host: FreedHost) -> Replacement | None:
    """Return the open replacement in which the host's Machine has left."""
    for record in open_replacements(poll):
        # If a MachineHealthCheck deletes the waiting successor, only the record's name still refers to this Machine.
        if record.departed_at and host.machine in (record.departed, record.name):
            return record
    return None


def reads_servers(poll: Poll) -> bool:
    """Return whether the run may read Sidero's Servers. Only `preconditions.hosts` grants that."""
    return Probe.HOSTS in parse_probes(poll.parameters.preconditions)


def is_any_host_awaited(poll: Poll) -> bool:
    return any(not machine.has_host for machine in living(others(poll.snapshot)))


def note_awaited_hosts(poll: Poll) -> RunState:
    """Note that a Machine waits for a freed host. It has not failed, however long ago the last run left it waiting."""
    machines = {machine.name for machine in poll.snapshot.machines}
    is_any_freed = any(host.machine not in machines for host in poll.memory.freed_hosts.values())
    if is_any_freed and reads_servers(poll) and is_any_host_awaited(poll):
        return replace(poll.memory, host_awaited_at=poll.snapshot.server_time)
    return poll.memory


def with_departures(poll: Poll) -> Poll:
    """Return the poll with the host of each departing Machine recorded, and those of vanished Machines marked."""
    if not poll.parameters.enforce:
        return poll
    hosts = dict(poll.memory.freed_hosts)
    for machine in others(poll.snapshot):
        if machine.server and is_departing(machine) and not _is_recorded(hosts, machine):
            hosts[machine.server] = _in_use(poll, machine)
    if not hosts:
        return poll

    machines = {machine.name for machine in poll.snapshot.machines}
    occupied = {machine.server for machine in poll.snapshot.machines}
    for host in list(hosts.values()):
        if host.machine in machines:
            continue
        if host.server in occupied:
            del hosts[host.server]
        elif host.stage is HostStage.IN_USE:
            hosts[host.server] = _reaching(poll, host, HostStage.LEFT)
        elif not reads_servers(poll) and replacement_of(poll, host) is None:
            del hosts[host.server]  # nothing shows that this host lacks a BMC, and no Machine waits for it

    left = [host for host in hosts.values() if host.stage is not HostStage.IN_USE]
    for host in left[:-MOST_HOSTS]:
        del hosts[host.server]
    return poll.remembering(freed_hosts=hosts)


def with_next_hosts(poll: Poll) -> Poll:
    """Return the poll with the host of each Machine that may get a permit now, and the installation that runs on it.

    An installation is recorded only while its Machine is in service. Later, the successor could be the one that
    answers, at the same address and with the same UUID.
    """
    staying = {machine.name for machine in poll.snapshot.machines if not is_departing(machine)}
    earlier = poll.memory.freed_hosts
    hosts = {server: host for server, host in earlier.items() if host.machine not in staying}
    for machine in _next_machines(poll):
        if not machine.server or is_departing(machine):
            continue
        host = earlier[machine.server] if _is_recorded(earlier, machine) else _in_use(poll, machine)
        if answer := poll.snapshot.probed.installations.get(machine.name):
            addresses = tuple(dict.fromkeys((answer.address, *host.addresses)))
            host = replace(host, installation=answer.id, addresses=addresses)
        hosts[machine.server] = host
    return poll.remembering(freed_hosts=hosts)


def _next_machines(poll: Poll) -> list[Machine]:
    machines: list[Machine] = []
    for turn in plan(poll):
        for removal in turn.allowed:
            machines += removal.machines
    for pool in poll.snapshot.pools:
        machines += expected_to_go(poll, pool)
    return machines


def with_servers(poll: Poll, servers: Mapping[str, ServerState]) -> Poll:
    """Return the poll with each host whose Machine is gone at the stage that Sidero reports."""
    hosts, progress = dict(poll.memory.freed_hosts), dict(poll.memory.progress)
    for host in left_hosts(poll):
        server = servers.get(host.server)
        if server is None or not server.accepted or server.has_power_management:
            del hosts[host.server]  # an operator has withdrawn it, or Sidero reboots it
        elif server.clean or server.bound:
            del hosts[host.server]
            progress[host.scope] = Progress(poll.now, f"Server {host.server} is wiped")
        elif server.wiping and host.stage is not HostStage.WIPING:
            hosts[host.server] = _reaching(poll, host, HostStage.WIPING)
            progress[host.scope] = Progress(poll.now, f"the wipe of Server {host.server} began")
        elif host.stage is HostStage.LEFT and server.in_use:
            hosts[host.server] = replace(host, obstacle="Sidero still reports it as in use")
        elif host.stage is HostStage.LEFT:
            hosts[host.server] = _reaching(poll, host, HostStage.RELEASED)
    return poll.remembering(freed_hosts=hosts, progress=progress)


def with_host(poll: Poll, host: FreedHost) -> Poll:
    return poll.remembering(freed_hosts={**poll.memory.freed_hosts, host.server: host})


def _is_recorded(hosts: Mapping[str, FreedHost], machine: Machine) -> bool:
    return machine.server in hosts and hosts[machine.server].machine == machine.name


def _in_use(poll: Poll, machine: Machine) -> FreedHost:
    # A virtual IP is listed on the Machine that holds it, and moves to another one.
    shared: set[str] = set()
    for other in poll.snapshot.machines:
        if other is not machine:
            shared.update(other.addresses)
    return FreedHost(
        server=machine.server,
        machine=machine.name,
        node=machine.node,
        scope=machine.scope,
        addresses=tuple(sorted(machine.addresses, key=lambda address: address in shared)),
        stage=HostStage.IN_USE,
        since=poll.snapshot.server_time,
    )


def _reaching(poll: Poll, host: FreedHost, stage: HostStage) -> FreedHost:
    return replace(host, stage=stage, since=poll.snapshot.server_time, obstacle="")

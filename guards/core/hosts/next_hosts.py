"""Record the hosts of the Machines that are next to be removed, and the Talos installation that runs on each.

Before a run reboots a freed host to have it wiped, it checks that the same installation still answers. The installation
must be recorded while its Machine is in service. Later, the successor could be the one that answers, at the same
address and with the same UUID.
"""

from dataclasses import replace

from guards.core.freed import FreedHost
from guards.core.gate.machines.roster import is_departing
from guards.core.gate.machines.worst_case import machines_pending_removal
from guards.core.gate.plan import plan
from guards.core.hosts.peers import with_peers
from guards.core.hosts.tracking import (
    is_host_recorded,
    new_host_entry,
)
from guards.core.model import Machine
from guards.core.poll import Poll


def with_next_hosts(poll: Poll) -> Poll:
    """Return the poll with an entry in `freed_hosts` for each Machine that has a permit, or may get one now.

    A Machine in service that is no longer next loses its entry.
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
    return poll.with_run_state(freed_hosts=hosts)


def _hosts_out_of_service(poll: Poll) -> dict[str, FreedHost]:
    """Return the recorded hosts whose Machine is leaving or gone, by Server name."""
    in_service = {machine.name for machine in poll.snapshot.machines if not is_departing(machine)}
    return {server: host for server, host in poll.run_state.freed_hosts.items() if host.machine_name not in in_service}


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
    recorded = poll.run_state.freed_hosts
    host = recorded[machine.server_name] if is_host_recorded(recorded, machine) else new_host_entry(poll, machine)

    installation = poll.snapshot.probe_results.installations.get(machine.name)
    if installation is None:
        return host
    # Move the address that has answered to the front.
    addresses = tuple(dict.fromkeys((installation.address, *host.addresses)))
    return replace(host, installation_id=installation.node_identity, addresses=addresses)

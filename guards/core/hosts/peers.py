"""Record the state of the other Machines, a host's "peers", at the time when its removal is permitted.

The checks that allowed the removal relied on the peers' copies of the data. Before the freed host is wiped,
`last_copies` compares the peers with this record, to find any that have been lost since.
"""

from collections.abc import Mapping
from dataclasses import replace

from guards.core.freed import FreedHost
from guards.core.gate.machines.attribution import has_permit
from guards.core.gate.machines.roster import is_departing
from guards.core.model import Machine, Ready
from guards.core.poll import Poll

MAX_STORED_PEERS = 20
"""The most peers whose names are stored in the Lease. The limit does not apply to a host that a run will reboot."""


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

    `ready_peer_names` is None if there are too many names to store.
    """
    serving = tuple(serving_machine_names(poll))
    may_be_rebooted = bool(host.installation_id)  # a run reboots only a host whose Talos installation it has identified
    is_worth_storing = may_be_rebooted or len(serving) <= MAX_STORED_PEERS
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

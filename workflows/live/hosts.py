"""The freed hosts that the last run has recorded, compared with the current Machines.

A host is freed when its Machine is deleted. Sidero must wipe it before a new Machine can use it, and does so only after
a reboot. A run records such hosts in its Lease, so they are still known after the run has ended.
"""

from guards.core.freed import FreedHost
from guards.core.hosts.tracking import can_read_servers
from guards.core.model import Machine
from workflows.live.progress import Phase, machine_phase
from workflows.live.situation import Situation


def unclaimed_freed_hosts(situation: Situation) -> list[FreedHost]:
    """Return the recorded hosts that no other Machine has taken since."""
    run_state = situation.lease_state.run_state
    if run_state is None:
        return []

    machine_by_server = {machine.server_name: machine.name for machine in situation.poll.snapshot.machines}
    unclaimed = []
    for host in run_state.freed_hosts.values():
        current_machine = machine_by_server.get(host.server_name)
        if current_machine is None or current_machine == host.machine_name:  # the old Machine may still be deleting
            unclaimed.append(host)
    return unclaimed


def is_waiting_for_freed_host(situation: Situation, machine: Machine) -> bool:
    """Return whether this new machine has no host yet, while a freed Sidero host has not been taken again."""
    is_without_host = machine_phase(machine) is Phase.INSTALLING and not machine.has_host
    return is_without_host and can_read_servers(situation.poll) and bool(unclaimed_freed_hosts(situation))


def describe_machine_state(situation: Situation, machine: Machine) -> str:
    """Return the machine's phase in words. Nothing is being installed while a freed host awaits its reboot."""
    return "waiting for a host" if is_waiting_for_freed_host(situation, machine) else machine_phase(machine).value

"""The freed hosts that the last run has recorded, compared with the Machines of now."""

from guards.core.freed import FreedHost
from guards.core.hosts.tracking import reads_servers
from guards.core.model import Machine
from workflows.live.progress import Phase, phase
from workflows.live.situation import Situation


def freed_hosts(now: Situation) -> list[FreedHost]:
    """Return the recorded hosts that no other Machine has taken since."""
    owners = {machine.server: machine.name for machine in now.poll.snapshot.machines}
    hosts = now.lease_state.progress.freed_hosts.values() if now.lease_state.progress else ()
    return [host for host in hosts if owners.get(host.server, host.machine) == host.machine]


def awaits_a_freed_host(now: Situation, machine: Machine) -> bool:
    is_without_host = phase(machine) is Phase.INSTALLING and not machine.has_host
    return is_without_host and reads_servers(now.poll) and bool(freed_hosts(now))


def state_of(now: Situation, machine: Machine) -> str:
    """Return the machine's phase in words. Nothing is being installed while a freed host awaits its reboot."""
    return "waiting for a host" if awaits_a_freed_host(now, machine) else phase(machine).value

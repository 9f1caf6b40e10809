"""Simulated bare-metal servers: one per replica and no spare, so a new machine waits until an old one is wiped."""

from collections.abc import Callable

from guards.simulator.records import MachineRecord


class Servers:
    """Each pool's free servers, identified by address, and the machines waiting for one in arrival order."""

    def __init__(self, power_on: Callable[[MachineRecord], None]) -> None:
        self._power_on = power_on
        self._count = 0
        self._free: dict[str, list[str]] = {}
        self._waiting: dict[str, list[MachineRecord]] = {}
        self._hostname_by_address: dict[str, str] = {}
        self.keeps_hostnames = False
        """True if a reused server keeps its hostname and gets a new address. By default it keeps only its address."""

    def claim(self, machine: MachineRecord) -> None:
        """Power the machine on as soon as there is a server for it."""
        self._waiting.setdefault(machine.pool.name, []).append(machine)
        self._assign(machine.pool.name)

    def release(self, machine: MachineRecord) -> None:
        """Return the machine's wiped server to its pool. Do nothing if it has no server."""
        if machine.server_address:
            address = machine.server_address
            machine.server_address = ""
            if self.keeps_hostnames:
                address = self.allocate_address()
                self._hostname_by_address[address] = machine.hostname
            self._mark_free(machine.pool.name, address)

    def add(self, pool: str) -> None:
        """Add a free server to the pool, as needed for a scale-up."""
        self._mark_free(pool, self.allocate_address())

    def allocate_address(self) -> str:
        """Allocate and return the address of a new server."""
        block, number = divmod(self._count, 250)
        self._count += 1
        return f"10.90.{block + 1}.{number + 1}"

    def _mark_free(self, pool: str, address: str) -> None:
        self._free.setdefault(pool, []).append(address)
        self._assign(pool)

    def _assign(self, pool: str) -> None:
        """Give the pool's free servers to the machines that have waited longest, and power those on."""
        waiting = self._waiting.get(pool, [])
        free = self._free.get(pool, [])
        while waiting and free:
            machine = waiting.pop(0)
            if machine.deleted is None:
                machine.server_address = machine.address = free.pop(0)
                machine.hostname = self._hostname_by_address.pop(machine.server_address, machine.hostname)
                self._power_on(machine)

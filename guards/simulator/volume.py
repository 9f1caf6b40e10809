"""A simulated replicated volume with one copy on each machine of a pool. Cluster API knows nothing of it."""

from functools import partial

from guards.simulator.records import MachineRecord, PoolRecord
from guards.simulator.world import World


class Volume:
    """Tracks the complete copies of the volume, to show whether a rollout would lose data.

    Deleting a machine destroys its copy. Once the successor is Ready, it takes `rebuild_seconds` to build a new one,
    and succeeds only if another complete copy still exists by then.
    """

    def __init__(self, world: World, pool: PoolRecord, rebuild_seconds: float) -> None:
        self._world = world
        self._pool = pool
        self._rebuild_seconds = rebuild_seconds
        self._copy_holders = world.machines(pool)
        self._known_machines = {machine.name for machine in self._copy_holders}
        self.desired_copy_count = self.lowest_copy_count = len(self._copy_holders)
        world.event_callbacks.append(self._track_copies)

    @property
    def degraded_message(self) -> str:
        """What a health check reports while a copy is missing. Empty if none is."""
        copies = len(self._copy_holders)
        if copies >= self.desired_copy_count:
            return ""
        return f"{copies} of {self.desired_copy_count} copies are complete"

    def _track_copies(self) -> None:
        """Drop the copies of deleted machines, and start a rebuild on each new machine that is in service."""
        self._copy_holders = [machine for machine in self._copy_holders if machine.deleted is None]
        self.lowest_copy_count = min(self.lowest_copy_count, len(self._copy_holders))
        for machine in self._world.machines(self._pool):
            if machine.is_serving and machine.name not in self._known_machines:
                self._known_machines.add(machine.name)
                self._world.engine.after(self._rebuild_seconds, partial(self._finish_rebuild, machine))

    def _finish_rebuild(self, machine: MachineRecord) -> None:
        if self._copy_holders:
            self._copy_holders.append(machine)

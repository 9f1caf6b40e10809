"""Replicated volumes on node-local disks."""

import math
from dataclasses import dataclass

from tests.rollouts.replicated.model.facts import Copy


@dataclass(slots=True, eq=False)
class _Replica:
    host: str | None
    lost_with: str | None = None
    lost_at: float = 0
    peers: frozenset[str] = frozenset()
    """The hosts that existed when this copy was lost."""
    remaining: float = 0
    rebuilding: bool = False


class Storage:
    """Simulated replicated storage. Volumes are placed in a ring, so every host starts with data.

    A lost copy is rebuilt on a new host as soon as one serves, or on an existing host after `replenish_after`. A
    rebuild advances only while its target and a complete copy both serve.
    """

    def __init__(self, hosts: list[str], copies: int, rebuild: float, replenish_after: float) -> None:
        self._rebuild, self._replenish_after = rebuild, replenish_after
        count = 0 if copies == 0 else 1 if copies == len(hosts) else len(hosts)
        self._volumes = [[_Replica(hosts[(i + j) % len(hosts)]) for j in range(copies)] for i in range(count)]
        self._updated = 0.0

    @property
    def volumes(self) -> tuple[tuple[Copy, ...], ...]:
        return tuple(tuple(Copy(each.host, each.lost_with) for each in volume) for volume in self._volumes)

    def update(self, now: float, hosts: dict[str, bool]) -> float:
        """Advance the rebuilds to time `now`, and return the time at which the next update is due.

        `hosts` maps each existing host to whether it is up.
        """
        elapsed, self._updated = now - self._updated, now
        for volume in self._volumes:
            for replica in volume:
                self._progress(replica, elapsed)
                if replica.host is not None and replica.host not in hosts:
                    replica.host, replica.lost_with, replica.remaining = None, replica.host, self._rebuild
                    replica.lost_at, replica.peers = now, frozenset(hosts)
        return min((self._plan(volume, now, hosts) for volume in self._volumes), default=math.inf)

    def repair(self, hosts: dict[str, bool], slots: int) -> bool:
        """Do what only a person can, and return whether that changed anything.

        Restore each lost volume from its backup, and keep no more copies than the pools have `slots`.
        """
        changed, target = False, next((name for name, serving in hosts.items() if serving), None)
        for volume in self._volumes:
            missing = sorted((each for each in volume if each.lost_with), key=lambda each: each.host != target)
            if target and len(missing) == len(volume):
                volume[volume.index(missing.pop(0))] = _Replica(target)
                changed = True
            while missing and len(volume) > max(slots, 1):
                volume.remove(missing.pop())
                changed = True
        return changed

    @staticmethod
    def _progress(replica: _Replica, elapsed: float) -> None:
        if replica.rebuilding:
            replica.remaining -= elapsed
            if replica.remaining < 0.01:
                replica.lost_with, replica.rebuilding = None, False

    def _plan(self, volume: list[_Replica], now: float, hosts: dict[str, bool]) -> float:
        has_source = any(each.lost_with is None and hosts[each.host] for each in volume)
        due = math.inf
        for replica in (each for each in volume if each.lost_with):
            if replica.host is None:
                replenish_at = replica.lost_at + self._replenish_after
                waiting = now < replenish_at - 0.01
                taken = {each.host for each in volume} | (replica.peers if waiting else set())
                targets = [name for name, serving in hosts.items() if serving and name not in taken]
                replica.host = min(targets, key=self._load, default=None)
                if replica.host is None and waiting:
                    due = min(due, replenish_at)
            replica.rebuilding = has_source and hosts.get(replica.host, False)
            if replica.rebuilding:
                due = min(due, now + replica.remaining)
        return due

    def _load(self, host: str) -> int:
        return sum(replica.host == host for volume in self._volumes for replica in volume)

"""The history of each simulated server in a `rehearse` run: its original Machine, its current Machine and its downtime.

It records the simulation's true state, not what the workflow's steps observe.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from itertools import pairwise

from guards.simulator.conditions import HELD
from guards.simulator.records import MachineRecord
from guards.simulator.simulation import Simulation

READY = "Ready"


@dataclass(frozen=True, slots=True)
class Slot:
    """The state of one physical server during a simulated rollout. Times are simulated seconds since the first poll."""

    scope: str
    was: str
    """The name of the Machine that ran on this physical server when the simulated run began."""
    now: str
    """The name of the latest Machine on this physical server.

    Until the server's original Machine is replaced, this is that Machine's name.
    """
    state: str = READY
    """The state of the latest Machine on this server, such as Ready, draining or booting."""
    down_at: float | None = None
    """The simulated time at which this physical server first went out of service. None if it never did."""
    since: float = 0.0
    """The time when the server last went into or out of service."""
    before: float = 0.0
    """The server's total downtime in seconds, excluding an outage that is still going on."""

    def down(self, now: float) -> float:
        """Return the total seconds of downtime up to `now`."""
        return self.before + (0.0 if self.state == READY else now - self.since)


@dataclass(frozen=True, slots=True)
class Frame:
    """The state of all servers at one moment: when one of them changed, or when the run ended."""

    at: float
    slots: tuple[Slot, ...]


class Film:
    """A recorder that saves the state of all simulated servers, as a Frame, whenever one of them changes."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._slots = {m.server: Slot(m.pool.scope, m.name, m.name) for m in simulation.machines()}
        self._began = simulation.engine.seconds
        self._frames = [Frame(0.0, tuple(self._slots.values()))]
        simulation.each_event.append(self._look)

    @property
    def _now(self) -> float:
        return self._simulation.engine.seconds - self._began

    def _look(self) -> None:
        now = self._now
        inside = {machine.server: machine for machine in self._simulation.machines()}
        fresh = {server: _next(slot, inside.get(server), now) for server, slot in self._slots.items()}
        if fresh != self._slots:
            self._slots = fresh
            self._frames.append(Frame(now, tuple(fresh.values())))

    def frames(self) -> tuple[Frame, ...]:
        """Return the recorded frames, followed by one for the current time."""
        return (*self._frames, Frame(self._now, tuple(self._slots.values())))


def _next(slot: Slot, machine: MachineRecord | None, now: float) -> Slot:
    state, name = _state(machine), machine.name if machine else slot.now
    if (state, name) == (slot.state, slot.now):
        return slot
    turned = (state == READY) != (slot.state == READY)
    first = now if turned and slot.down_at is None else slot.down_at
    since, before = (now, slot.down(now)) if turned else (slot.since, slot.before)
    return Slot(slot.scope, slot.was, name, state, first, since, before)


def _state(machine: MachineRecord | None) -> str:
    if machine is None:
        return "empty"
    if machine.serving:
        return READY
    if machine.deleted is not None:
        return {"DrainingNode": "draining", HELD: "held"}.get(machine.deleting, "shutting down")
    if not machine.infrastructure_ready:
        return "installing"
    return "booting" if machine.node is None else "not Ready"


def worst(frames: Iterable[Frame], scope: str = "") -> tuple[int, float]:
    """Return the peak number of simulated servers that were down at once, and the total seconds spent at that peak.

    `scope` is `control-plane`, `workers`, or empty for the whole cluster.
    """
    seconds: dict[int, float] = {0: 0.0}
    for frame, following in pairwise(frames):
        down = sum(slot.state != READY and scope in ("", slot.scope) for slot in frame.slots)
        seconds[down] = seconds.get(down, 0.0) + following.at - frame.at
    most = max(down for down, lasted in seconds.items() if lasted or not down)
    return most, seconds[most]

"""The result of one simulated run: the document that `rehearse -o json` prints and that all views are rendered from.

Each of its frames shows one moment, with a slot for each server: its original Machine, its current Machine and its
downtime. The frames record the simulation's true state, not what the workflow's steps observe.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from itertools import pairwise

from pydantic import BaseModel, ConfigDict, Field
from pydantic.alias_generators import to_camel

from guards.core.history import Event
from guards.simulator.conditions import WAITING_FOR_HOOK
from guards.simulator.records import MachineRecord
from guards.simulator.simulation import Simulation

READY = "Ready"
WHOLE_CLUSTER = ""  # in place of a scope, selects both the control plane and the workers
_STATE_BY_DELETION_REASON = {"DrainingNode": "draining", WAITING_FOR_HOOK: "held"}


class _Model(BaseModel):
    model_config = ConfigDict(frozen=True, alias_generator=to_camel, populate_by_name=True)


class Line(_Model):
    """One line of a step's log."""

    at: datetime
    elapsed: int
    """Whole simulated seconds since the first poll."""
    step: str
    text: str
    event: Event | None = Field(default=None, exclude=True)
    """The structured event that the workflow step recorded together with this log line, if any."""


class Worst(_Model):
    """The largest numbers of machines that were deleting, not Ready or down at once during a simulation.

    The numbers are for either the control plane or the workers. They include brief peaks between two polls of the
    simulated run.
    """

    deleting: int = 0
    not_ready: int = 0
    down: int = 0
    """The largest number of machines that were really out of service at the same time."""


class Copies(_Model):
    """The fewest complete copies that a simulated volume had, and how many it should have."""

    fewest: int
    wanted: int

    def __str__(self) -> str:
        text = f"{self.fewest} of {self.wanted}"
        if not self.fewest:
            text += ": the data is lost"
        return text


@dataclass(frozen=True, slots=True)
class ServerSlot:
    """The state of one physical server during a simulated rollout. Times are simulated seconds since the first poll."""

    scope: str
    original_machine_name: str  # the Machine on this server when the run began
    latest_machine_name: str
    state: str = READY  # of the latest Machine, such as Ready, draining or booting
    first_down_at: float | None = None  # when the server first went out of service
    last_transition_at: float = 0.0  # when it last went into or out of service
    past_downtime_seconds: float = 0.0  # without an outage that is still going on

    def downtime_seconds(self, now: float) -> float:
        if self.state == READY:
            return self.past_downtime_seconds
        current_outage = now - self.last_transition_at
        return self.past_downtime_seconds + current_outage

    def is_in_scope(self, scope: str) -> bool:
        return scope in (WHOLE_CLUSTER, self.scope)


@dataclass(frozen=True, slots=True)
class Frame:
    """The state of all servers at one moment: when one of them changed, or when the run ended."""

    elapsed_seconds: float
    slots: tuple[ServerSlot, ...]


class Rehearsal(_Model):
    """The result of one simulated run."""

    scenario: str
    summary: str
    seed: int
    api: str
    enforce: bool = False
    exit: int
    decision: str
    sentence: str
    reason: str = ""
    """The simulated run's final status message, without the suggested commands for pausing the rollout."""
    commands: tuple[str, ...] = ()
    """Shell commands that pause the rollout."""
    simulated_seconds: int
    requests: int
    worst: dict[str, Worst]
    copies: Copies | None = None
    lines: list[Line]
    arguments: str = Field(exclude=True)
    """The `rehearse` arguments that reproduce this run, without the seed."""
    frames: tuple[Frame, ...] = Field(exclude=True)
    """The state of all servers at each change, for the table and chart views."""
    sync_period: timedelta = Field(default=timedelta(0), exclude=True)
    """That of the simulated controllers, or 0 if it is unknown."""

    @property
    def arguments_with_seed(self) -> str:
        """The `rehearse` arguments that reproduce this run, including the seed."""
        if not self.seed:
            return self.arguments
        return f"{self.arguments} --seed {self.seed}"


class FrameRecorder:
    """A recorder that saves the state of all simulated servers, as a Frame, whenever one of them changes."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._slots: dict[str, ServerSlot] = {}
        for machine in simulation.machines():
            slot = ServerSlot(
                scope=machine.pool.scope, original_machine_name=machine.name, latest_machine_name=machine.name
            )
            self._slots[machine.server_address] = slot
        self._began = simulation.engine.elapsed_seconds
        self._frames = [Frame(0.0, tuple(self._slots.values()))]
        simulation.event_callbacks.append(self._record_change)

    @property
    def _now(self) -> float:
        return self._simulation.engine.elapsed_seconds - self._began

    def _record_change(self) -> None:
        now = self._now
        by_server = {machine.server_address: machine for machine in self._simulation.machines()}
        slots = {server: _update_slot(slot, by_server.get(server), now) for server, slot in self._slots.items()}
        if slots != self._slots:
            self._slots = slots
            self._frames.append(Frame(now, tuple(slots.values())))

    def frames(self) -> tuple[Frame, ...]:
        """Return the recorded frames, followed by one for the current time."""
        return (*self._frames, Frame(self._now, tuple(self._slots.values())))


def _update_slot(slot: ServerSlot, machine: MachineRecord | None, now: float) -> ServerSlot:
    """Return the server's new state. `machine` is the Machine that occupies it now, if any."""
    state = _describe_state(machine)
    name = machine.name if machine else slot.latest_machine_name
    if (state, name) == (slot.state, slot.latest_machine_name):
        return slot
    updated = replace(slot, latest_machine_name=name, state=state)
    was_ready = slot.state == READY
    is_ready = state == READY
    if is_ready == was_ready:
        return updated
    # The server has gone out of service, or has come back.
    down_at = now if slot.first_down_at is None else slot.first_down_at
    return replace(
        updated, first_down_at=down_at, last_transition_at=now, past_downtime_seconds=slot.downtime_seconds(now)
    )


def _describe_state(machine: MachineRecord | None) -> str:
    if machine is None:
        return "empty"
    if machine.is_serving:
        return READY
    if machine.deleted is not None:
        return _STATE_BY_DELETION_REASON.get(machine.deleting_reason, "shutting down")
    if not machine.infrastructure_ready:
        return "installing"
    return "booting" if machine.node is None else "not Ready"


def peak_unavailable(frames: Iterable[Frame], scope: str = WHOLE_CLUSTER) -> tuple[int, float]:
    """Return the peak number of servers that were down at once, and the total seconds spent at that peak."""
    seconds_by_count: dict[int, float] = {0: 0.0}
    for frame, next_frame in pairwise(frames):
        down = sum(slot.state != READY and slot.is_in_scope(scope) for slot in frame.slots)
        seconds_by_count[down] = seconds_by_count.get(down, 0.0) + next_frame.elapsed_seconds - frame.elapsed_seconds

    # A count that lasted no time at all is not a peak.
    lasting_counts = [down for down, seconds in seconds_by_count.items() if seconds]
    peak = max(lasting_counts, default=0)
    return peak, seconds_by_count[peak]

"""The result of one simulated run: the document that `rehearse -o json` prints and that all views are rendered from.

Each of its frames shows one moment, with a slot for each original Machine: its current successor and its downtime.
The frames record the simulation's true state, not what the workflow's steps observe.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from itertools import pairwise
from typing import NamedTuple

from pydantic import BaseModel, ConfigDict, Field, SkipValidation
from pydantic.alias_generators import to_camel

from guards.core.history import Event, ReplacementChanged
from guards.core.verdict import Finding, Result
from guards.simulator.conditions import WAITING_FOR_HOOK
from guards.simulator.records import MachineRecord
from guards.simulator.simulation import Simulation
from workflows.rehearse.invocation import Invocation

READY = "Ready"
EMPTY = "empty"
REMOVED = "removed"  # by a scale-down, so that no successor is due
WHOLE_CLUSTER = ""  # in place of a scope, selects both the control plane and the workers
_STATE_BY_DELETION_REASON = {"DrainingNode": "draining", WAITING_FOR_HOOK: "held"}


class _Model(BaseModel):
    model_config = ConfigDict(frozen=True, alias_generator=to_camel, populate_by_name=True, defer_build=True)


class Line(_Model):
    """One line of a step's log."""

    at: datetime
    elapsed: int
    """Whole simulated seconds since the first poll."""
    step: str
    text: str
    event: Event | None = Field(default=None, exclude=True)
    """The structured event that the workflow step recorded together with this log line, if any."""
    source: SkipValidation[str | Finding | Result] = Field(default="", exclude=True)
    """What the step has logged, before it was made one line."""


class Worst(_Model):
    """The largest numbers of machines that were deleting, not Ready or down at once during a simulation.

    The numbers are for either the control plane or the workers. They include brief peaks between two polls of the
    simulated run.
    """

    deleting: int = 0
    not_ready: int = 0
    down: int = 0
    """The most machines that were really out of service together, without those that scaling adds or removes."""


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
    """The state of one Machine and then of its successors. Times are simulated seconds since the first poll."""

    scope: str
    original_machine_name: str  # the Machine that existed when the run began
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
    missing_replicas: Mapping[str, int]
    """By scope, how many fewer machines serve than its pools ask for."""

    def count_down(self, scope: str = WHOLE_CLUSTER) -> int:
        """Return how many machines are down. One that a scale-down removes, or a scale-up adds, does not count."""
        down = Counter(slot.scope for slot in self.slots if slot.state != READY and slot.is_in_scope(scope))
        return sum(min(count, self.missing_replicas[slot_scope]) for slot_scope, count in down.items())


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
    result: SkipValidation[Result] = Field(exclude=True)
    invocation: Invocation = Field(exclude=True)
    frames: tuple[Frame, ...] = Field(exclude=True)
    """The state of all servers at each change, for the table and chart views."""
    sync_period: timedelta = Field(default=timedelta(0), exclude=True)
    """That of the simulated controllers, or 0 if it is unknown."""


class _MachineState(NamedTuple):
    name: str
    scope: str
    server_address: str
    state: str
    is_deleting: bool
    is_reported_ready: bool


class _Moment(NamedTuple):
    machines: tuple[_MachineState, ...]
    missing_replicas: dict[str, int]


class FrameRecorder:
    """A recorder that saves the state of all simulated machines whenever one of them changes."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._began = simulation.engine.elapsed_seconds
        self._latest: object = None
        self._moments: list[tuple[float, _Moment]] = []
        self._record_change()
        simulation.event_callbacks.append(self._record_change)

    @property
    def _now(self) -> float:
        return self._simulation.engine.elapsed_seconds - self._began

    def _record_change(self) -> None:
        """Runs after every simulated event, of which few change a machine."""
        rows = [
            (
                each.name,
                each.pool.scope,
                each.server_address,
                _describe_state(each),
                each.deleted is not None,
                each.is_reported_ready(),
            )
            for each in self._simulation.machines()
        ]
        sizes = [(pool.scope, pool.replicas) for pool in self._simulation.pools()]
        if (rows, sizes) == self._latest:
            return
        self._latest = rows, sizes

        machines = tuple(map(_MachineState._make, rows))
        replicas = Counter[str]()
        for scope, size in sizes:
            replicas[scope] += size
        serving = Counter(machine.scope for machine in machines if machine.state == READY)
        self._moments.append((self._now, _Moment(machines, replicas - serving)))

    def worst(self, scope: str, frames: Iterable[Frame]) -> Worst:
        """Return the peaks of the control plane or of the workers."""
        moments = [[each for each in moment.machines if each.scope == scope] for _, moment in self._moments]
        return Worst(
            deleting=max(sum(each.is_deleting for each in machines) for machines in moments),
            not_ready=max(sum(not each.is_reported_ready for each in machines) for machines in moments),
            down=peak_unavailable(frames, scope)[0],
        )

    def frames(self, log: Iterable[Line]) -> tuple[Frame, ...]:
        """Return a frame for each change, followed by one for the current time.

        A new Machine takes the slot of the predecessor that the run's `log` names, or else that of its server.
        """
        events = [line.event for line in log if isinstance(line.event, ReplacementChanged)]
        predecessors = {event.successor: event.name for event in events}
        originals = self._moments[0][1].machines
        slots = [ServerSlot(machine.scope, machine.name, machine.name) for machine in originals]
        index_by_server = {machine.server_address: index for index, machine in enumerate(originals)}
        index_by_name = {machine.name: index for index, machine in enumerate(originals)}

        frames: list[Frame] = []
        for now, moment in self._moments:
            occupants = {}
            for machine in moment.machines:
                index = index_by_name.get(predecessors.get(machine.name, machine.name))
                index = index_by_server.get(machine.server_address) if index is None else index
                if index is not None:
                    occupants[index_by_name.setdefault(machine.name, index)] = machine
            slots = [_update_slot(slot, occupants.get(index), moment, now) for index, slot in enumerate(slots)]
            frames.append(Frame(now, tuple(slots), moment.missing_replicas))
        return (*frames, replace(frames[-1], elapsed_seconds=self._now))


def _update_slot(slot: ServerSlot, machine: _MachineState | None, moment: _Moment, now: float) -> ServerSlot:
    """Return the slot's new state. `machine` is the Machine that occupies it now, if any."""
    if machine:
        name, state = machine.name, machine.state
    else:
        is_awaited = moment.missing_replicas[slot.scope] and slot.state != REMOVED
        name, state = slot.latest_machine_name, EMPTY if is_awaited else REMOVED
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


def _describe_state(machine: MachineRecord) -> str:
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
        down = frame.count_down(scope)
        seconds_by_count[down] = seconds_by_count.get(down, 0.0) + next_frame.elapsed_seconds - frame.elapsed_seconds

    # A count that lasted no time at all is not a peak.
    lasting_counts = [down for down, seconds in seconds_by_count.items() if seconds]
    peak = max(lasting_counts, default=0)
    return peak, seconds_by_count[peak]

"""The progress of a rollout without a terminal: two lines for each machine, and the waits that last."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from guards.shared.remedies import Risk
from guards.shared.resources import MACHINES
from guards.shared.text import printable
from workflows.live.document import MachineStatus, Status
from workflows.live.insight import Insight, Level
from workflows.live.progress import AT_REST, Delay, Phase
from workflows.live.unsupervised import ENDING

GRACE = timedelta(seconds=30)
"""How long a notice must last before it is printed. A run resolves most sooner, or fails and reports them itself."""
LONG_DRAIN = timedelta(seconds=60)
"""How long a drain must last before its cause is printed. A pod has 30 s to terminate by default."""
LONG_ENDING = timedelta(minutes=5)
"""The grace once a step has failed. Argo still runs the exit handler, and the run's result then has the cause."""
_OF_ANY_ROLLOUT = ("next", "order", "budget", "replacement", "version-skew")
"""The rules that only mean that machines take turns."""
_STARTING = (Phase.INSTALLING, Phase.BOOTING, Phase.NOT_READY, Phase.SETTLING)


@dataclass(frozen=True, slots=True)
class Entry:
    """One line of the log, and the commands to print below it."""

    text: str
    commands: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class _Wait:
    entry: Entry
    grace: timedelta
    counts: bool = True
    """False while it costs no time, because the rollout is busy with a machine anyway."""


@dataclass
class ProgressLog:
    """Turns successive statuses into entries. It prints nothing about the run's end, which the caller does."""

    _run: str = ""
    _phases: dict[str, Phase] | None = None
    _expected: set[str] = field(default_factory=set)
    """The machines that are new or being updated, and not up to date yet."""
    _since: dict[object, datetime] = field(default_factory=dict)
    _printed: dict[object, datetime] = field(default_factory=dict)
    """When each wait that has been printed was last seen."""

    def entries(self, status: Status) -> list[Entry]:
        """Return what is new in this status."""
        found = [*self._of_the_run(status), *self._of_machines(status)]
        has_ended = status.run is not None and status.run.name == self._run and status.run.exit is not None
        return found if has_ended else [*found, *self._of_waits(status)]

    def _of_the_run(self, status: Status) -> Iterator[Entry]:
        run = status.run
        if run is None or run.exit is not None or run.name == self._run:
            return
        self._run = run.name
        left = [f"{p.replicas - p.updated} in {p.name}" for p in status.pools if p.updated < p.replicas]
        yield Entry(f"{run.name}  outdated machines: {', '.join(left) or 'none'}")

    def _of_machines(self, status: Status) -> Iterator[Entry]:
        before, self._phases = self._phases, {machine.name: machine.phase for machine in status.machines}
        for name, phase in (before or {}).items():
            if name not in self._phases and phase is not Phase.DELETING:  # no poll saw its deletion
                yield Entry(f"{name}  deleted")
        for machine in status.machines:
            name, earlier = machine.name, (before or {}).get(machine.name)
            is_new = earlier is None and (before is not None or machine.phase in _STARTING)
            if is_new or machine.phase in (Phase.OUTDATED, Phase.UPDATING):
                self._expected.add(name)
            if machine.phase is Phase.DONE and name in self._expected:
                self._expected.remove(name)
                yield Entry(f"{name}  {machine.phase}{_tally(status, machine)}")
        for machine in status.machines:
            if machine.phase in (Phase.DELETING, Phase.UPDATING) and (before or {}).get(machine.name) != machine.phase:
                yield Entry(f"{machine.name}  {machine.phase}")

    def _of_waits(self, status: Status) -> Iterator[Entry]:
        now, waits = status.looked_at, dict(_waits(status))
        self._since = {key: self._since.get(key, now) for key, wait in waits.items() if wait.counts}
        # A wait that disappears for a moment, as between two steps, is still the same.
        seen = {key: now if key in waits else at for key, at in self._printed.items()}
        self._printed = {key: at for key, at in seen.items() if now - at <= GRACE}
        for key, since in self._since.items():
            if key not in self._printed and now - since >= waits[key].grace:
                self._printed[key] = now
                yield waits[key].entry


def _tally(status: Status, machine: MachineStatus) -> str:
    done = sum(each.pool == machine.pool and each.phase is Phase.DONE for each in status.machines)
    pool = next((each for each in status.pools if each.name == machine.pool), None)
    return f" ({done} of {pool.replicas} in {pool.name})" if pool else ""


def _waits(status: Status) -> Iterator[tuple[object, _Wait]]:
    """Yield everything that may be worth printing, with a key that stays the same while it lasts."""
    is_busy = any(each.phase not in AT_REST and each.delay is Delay.NONE for each in status.machines)
    for machine in status.machines:
        if machine.draining:
            text = printable(f"{machine.name}  still draining: {machine.waits_for}", 1_000)
            describe = f"kubectl -n {status.namespace} describe {MACHINES} {machine.name}"
            yield machine.name, _Wait(Entry(text, (describe,)), LONG_DRAIN)
    is_ending = any(notice.key == ENDING for notice in status.insights)
    usual_grace = LONG_ENDING if is_ending else GRACE
    for notice in status.insights:
        is_problem = notice.level is not Level.INFO
        if is_problem or not _is_expected(notice):
            key = notice.level, notice.rule, notice.machine, notice.key or notice.headline or notice.what
            grace = timedelta(0) if notice.rule == "quorum" and notice.level is Level.ERROR else usual_grace
            yield key, _Wait(_entry(status, notice), grace, counts=is_problem or not is_busy)


def _is_expected(notice: Insight) -> bool:
    """Return whether every run has this wait, or has not reached it yet. An approval has a remedy once it is due."""
    return notice.routine or notice.rule in _OF_ANY_ROLLOUT or (notice.rule == "approval" and not notice.remedies)


def _entry(status: Status, notice: Insight) -> Entry:
    """Return the notice with the commands of its first remedy that loses nothing. `explain` has the others."""
    text = printable(notice.cause or notice.what, 1_000) + (f" [{notice.rule}]" if notice.rule else "")
    if notice.level is not Level.INFO:
        text = f"{notice.level}: {text}"
    if notice.rule == "soak":  # its text has the time at which it ends
        return Entry(text)
    safe = (each.commands for each in notice.remedies if each.loss is Risk.NOTHING and each.commands)
    return Entry(text, next(safe, (status.explain,)))

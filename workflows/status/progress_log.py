"""The progress of a rollout without a terminal: two lines for each machine, and the waits that last.

A CI log cannot be redrawn, so it gets one line when a machine leaves and one when its successor is up to date. Notices
come and go during every healthy rollout. Each is therefore printed only once, after it has lasted for a grace period.

The caller passes each poll's `Status` to `ProgressLog.new_entries`. A *wait* here is a notice or a running drain. If
it ends within its grace period, it is never printed. Once printed, it is remembered until it has been absent for
`_NOTICE_GRACE`, and only after that can it be printed again.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from guards.core.gate.replacements.checks import ROUTINE_WAIT_KEY
from guards.core.verdict import Finding, Level
from guards.shared.messages.cli_hints import MACHINES
from guards.shared.messages.remedies import Risk
from guards.shared.messages.sentences import rule_tag
from guards.shared.messages.text import printable
from workflows.live.diagnosis import ways_out
from workflows.live.notices.runs import RUN_ENDING_KEY
from workflows.live.output.document import PoolStatus, Status
from workflows.live.progress import STEADY_PHASES, Delay, Phase

_NOTICE_GRACE = timedelta(seconds=30)
"""How long a notice must last before it is printed. A run resolves most sooner, or fails and reports them itself."""
_DRAIN_GRACE = timedelta(seconds=60)
"""How long a drain must last before its cause is printed. A pod has 30 s to terminate by default."""
_ENDING_GRACE = timedelta(minutes=5)
"""The grace once a step has failed. Argo still runs the exit handler, and the run's result then has the cause."""
_ROUTINE_RULES = ("next", "order", "budget", "replacement", "version-skew")
"""The rules that hold machines in every healthy rollout, simply because they are replaced one after another."""
_MAX_ENTRY_LENGTH = 1000
_STARTUP_PHASES = (Phase.INSTALLING, Phase.BOOTING, Phase.NOT_READY, Phase.SETTLING)


@dataclass(frozen=True, slots=True)
class LogEntry:
    """One line of the log, and the commands to print below it."""

    text: str
    commands: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class _Wait:
    """A notice or a drain, whose `entry` is printed once it has lasted for `grace`."""

    entry: LogEntry
    grace: timedelta
    is_grace_running: bool = True  # for an informational notice, it runs only between replacements


@dataclass
class ProgressLog:
    """Turns successive statuses into entries. It prints nothing about the run's end, which the caller does."""

    _run_name: str = ""
    _has_counted: bool = False  # the outdated machines of that run have been logged
    _phase_by_machine: dict[str, Phase] | None = None  # at the previous poll; None before the first
    _awaited_machine_names: set[str] = field(default_factory=set)  # new or being updated, and not up to date yet
    _grace_started_at: dict[object, datetime] = field(default_factory=dict)  # for each current wait
    _printed_last_seen_at: dict[object, datetime] = field(default_factory=dict)  # for each wait that has been printed

    def new_entries(self, status: Status) -> list[LogEntry]:
        previous_phases = self._phase_by_machine
        self._phase_by_machine = {machine.name: machine.phase for machine in status.machines}

        entries = list(self._run_start(status))
        entries += _unseen_deletions(previous_phases or {}, self._phase_by_machine)
        entries += self._finished_machines(status, previous_phases)
        entries += _leaving_machines(previous_phases or {}, self._phase_by_machine)

        if not self._has_run_ended(status):
            entries += self._lasting_waits(status)
        return entries

    def _has_run_ended(self, status: Status) -> bool:
        """Return whether the run whose start was logged has ended."""
        if status.run is None or status.run.name != self._run_name:
            return False
        return status.run.exit is not None

    def _run_start(self, status: Status) -> Iterator[LogEntry]:
        """Yield the number of outdated machines in each pool, once for each run.

        Just after a commit, Cluster API may not have marked any machine yet. The entry then waits until it has.
        """
        run = status.run
        if run is None or run.exit is not None:
            return
        is_new_run = run.name != self._run_name
        if is_new_run:
            self._run_name = run.name
            self._has_counted = False

        unfinished = [pool for pool in status.pools if pool.updated < pool.replicas]
        if unfinished and not self._has_counted:
            self._has_counted = True
            outdated_counts = [f"{_count_outdated(status, pool)} in {pool.name}" for pool in unfinished]
            yield LogEntry(f"{run.name}  outdated machines: {', '.join(outdated_counts)}")
        elif is_new_run:
            yield LogEntry(f"{run.name}  submitted")

    def _finished_machines(self, status: Status, previous_phases: dict[str, Phase] | None) -> Iterator[LogEntry]:
        """Yield the machines that have become up to date. `previous_phases` is None at the first poll."""
        for machine in status.machines:
            is_new = _is_new_machine(machine.name, machine.phase, previous_phases)
            if is_new or machine.phase in (Phase.OUTDATED, Phase.UPDATING):
                self._awaited_machine_names.add(machine.name)
            if machine.phase is Phase.DONE and machine.name in self._awaited_machine_names:
                self._awaited_machine_names.remove(machine.name)
                yield LogEntry(f"{machine.name}  {machine.phase}{_pool_progress(status, machine.pool)}")

    def _lasting_waits(self, status: Status) -> Iterator[LogEntry]:
        """Yield the waits that have outlasted their grace period and have not been printed yet."""
        now = status.looked_at
        waits = dict(_current_waits(status))
        timed_keys = [key for key, wait in waits.items() if wait.is_grace_running]
        self._grace_started_at = {key: self._grace_started_at.get(key, now) for key in timed_keys}

        self._forget_ended_waits(waits, now)

        for key, since in self._grace_started_at.items():
            if key not in self._printed_last_seen_at and now - since >= waits[key].grace:
                self._printed_last_seen_at[key] = now
                yield waits[key].entry

    def _forget_ended_waits(self, waits: dict[object, _Wait], now: datetime) -> None:
        """Note which printed waits still last, and forget those that have been absent for `_NOTICE_GRACE`."""
        for key, seen_at in list(self._printed_last_seen_at.items()):
            if key in waits:
                self._printed_last_seen_at[key] = now
            elif now - seen_at > _NOTICE_GRACE:
                # A wait that vanishes only briefly, as between two steps, is not forgotten and printed again.
                del self._printed_last_seen_at[key]


def _is_new_machine(name: str, phase: Phase, previous_phases: dict[str, Phase] | None) -> bool:
    if previous_phases is None:
        # At the first poll there is nothing to compare with, so a machine counts as new if it is starting.
        return phase in _STARTUP_PHASES
    return name not in previous_phases


def _unseen_deletions(previous_phases: dict[str, Phase], current_phases: dict[str, Phase]) -> Iterator[LogEntry]:
    """Yield the machines that have disappeared between two polls without being seen as deleting."""
    for name, phase in previous_phases.items():
        if name not in current_phases and phase is not Phase.DELETING:
            yield LogEntry(f"{name}  deleted")


def _leaving_machines(previous_phases: dict[str, Phase], current_phases: dict[str, Phase]) -> Iterator[LogEntry]:
    """Yield the machines whose deletion or in-place update has begun since the previous poll."""
    for name, phase in current_phases.items():
        if phase in (Phase.DELETING, Phase.UPDATING) and previous_phases.get(name) != phase:
            yield LogEntry(f"{name}  {phase}")


def _pool_progress(status: Status, pool_name: str) -> str:
    """Return a suffix such as " (2 of 3 in lab-workers)"."""
    done = sum(machine.pool == pool_name and machine.phase is Phase.DONE for machine in status.machines)
    for pool in status.pools:
        if pool.name == pool_name:
            return f" ({done} of {pool.replicas} in {pool.name})"
    return ""


def _current_waits(status: Status) -> Iterator[tuple[object, _Wait]]:
    """Yield everything that may be worth printing, with a key that stays the same while it lasts."""
    is_replacing = False
    for machine in status.machines:
        if machine.phase not in STEADY_PHASES and machine.delay is Delay.NONE:
            is_replacing = True
        if machine.draining:
            text = printable(f"{machine.name}  still draining: {machine.waits_for}", _MAX_ENTRY_LENGTH)
            describe_command = f"kubectl -n {status.namespace} describe {MACHINES} {machine.name}"
            yield machine.name, _Wait(LogEntry(text, (describe_command,)), _DRAIN_GRACE)

    is_ending = any(notice.key == RUN_ENDING_KEY for notice in status.insights)
    usual_grace = _ENDING_GRACE if is_ending else _NOTICE_GRACE
    for notice in status.insights:
        is_problem = notice.level is not Level.INFO
        if not is_problem and _is_expected(notice):
            continue

        grace = usual_grace
        if notice.rule == "quorum" and notice.level is Level.ERROR:
            grace = timedelta(0)  # a loss of etcd's quorum is printed at once
        is_grace_running = is_problem or not is_replacing
        entry = _notice_entry(status, notice)
        yield _notice_key(notice), _Wait(entry, grace, is_grace_running)


def _notice_key(notice: Finding) -> object:
    """Return what identifies a finding across polls. The text can change, so it counts only if nothing else does."""
    identity = (notice.rule, notice.subject, notice.key)
    return notice.level, identity if any(identity) else notice.text


def _is_expected(notice: Finding) -> bool:
    """Return whether every run has this wait, or has not reached it yet."""
    if notice.key == ROUTINE_WAIT_KEY or notice.rule in _ROUTINE_RULES:
        return True
    # An approval has no remedy until the run reaches it.
    return notice.rule == "approval" and not notice.remedies


def _notice_entry(status: Status, notice: Finding) -> LogEntry:
    """Return the notice with the commands of its first remedy that loses nothing. `explain` has the others."""
    text = printable(notice.cause, _MAX_ENTRY_LENGTH) + rule_tag(notice)
    if notice.level is not Level.INFO:
        text = f"{notice.level}: {text}"

    if notice.rule == "soak":  # its text has the time at which it ends
        return LogEntry(text)
    for remedy in ways_out([notice]):
        if remedy.loss is Risk.NOTHING and remedy.commands:
            return LogEntry(text, remedy.commands)
    return LogEntry(text, commands=(status.explain,))


def _count_outdated(status: Status, pool: PoolStatus) -> int:
    """An extra Machine that waits for a host counts as updated, although it has replaced nothing yet."""
    waiting_count = sum(machine.pool == pool.name and machine.phase is Phase.OUTDATED for machine in status.machines)
    return max(pool.replicas - pool.updated, waiting_count)

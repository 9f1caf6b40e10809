"""Follow a run by polling until it ends, and describe what changed from one poll to the next."""

from collections.abc import Callable, Iterator
from datetime import timedelta

from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.access import WORKFLOW
from guards.kube.argo.stops import deleted_run_result
from guards.kube.errors import NotFound
from guards.runner.run_result import unknown_outcome
from guards.shared.durations import format_duration
from guards.shared.text import printable
from workflows.live.document import Status
from workflows.live.gate_status import ReplacementStatus
from workflows.live.polling import SituationReader
from workflows.live.progress import Phase
from workflows.live.screen import describe_activity
from workflows.live.situation import Situation
from workflows.live.status_builder import build_status

MAX_POLL_INTERVAL = timedelta(seconds=10)
"""Longest time between two polls. A watch event triggers one earlier."""
_MAX_SUBJECT_LENGTH = 300
_MAX_STATE_LENGTH = 1_000


def follow_run(
    reader: SituationReader,
    show: Callable[[Status], None],
    timeout: timedelta | None = None,
    on_poll: Callable[[Situation], None] | None = None,
    on_idle: Callable[[], None] | None = None,
) -> Result:
    """Poll the cluster and show its status until the active run ends, then return that run's result.

    If no run is active, wait for the next one. `on_poll` is called after each poll is shown. `on_idle` is called once,
    the first time that no run is active.
    """
    reader.watch_workflows()
    started_at = reader.poller.clock.now()
    while True:
        try:
            situation = reader.poll()
        except NotFound as error:
            if _is_workflow_deleted(reader):
                return deleted_run_result(reader.run_namespace, reader.run_name)
            return unknown_outcome(str(error))

        show(build_status(situation))
        if on_poll:
            on_poll(situation)
        is_following_run = bool(reader.run_name)  # until then, a result is that of an earlier run
        if is_following_run and situation.run and situation.run.result:
            return situation.run.result

        # Stay with the first active run, so that a queued one does not take its place.
        reader.run_name = situation.active_run.name if situation.active_run else ""
        if on_idle and not situation.active_run:
            on_idle()
            on_idle = None

        pause = MAX_POLL_INTERVAL
        if timeout is not None:
            time_remaining = started_at + timeout - reader.poller.clock.now()
            if time_remaining <= timedelta(0):
                limit = format_duration(timeout)
                return Result(Exit.CLI_TIMEOUT, f"not finished within {limit}; the run continues")
            pause = min(MAX_POLL_INTERVAL, time_remaining)
        reader.poller.wait(pause)


def _is_workflow_deleted(reader: SituationReader) -> bool:
    """Return whether it is the followed Workflow that is missing, and not the Cluster."""
    try:
        if reader.run_name:
            reader.cluster.get(WORKFLOW, reader.run_namespace, reader.run_name)
    except NotFound:
        return True
    return False


def describe_changes(before: Status | None, current: Status) -> Iterator[str]:
    """Yield one line for each change since the previous poll.

    At the first poll, yield everything except up-to-date machines.
    """
    if before:
        previous_states = dict(_subject_states(before))
    else:
        # Assume that every machine was up to date, so that only the others count as changed.
        previous_states = {machine.name: Phase.DONE for machine in current.machines}

    for subject, state in _subject_states(current):
        if previous_states.get(subject) != state:
            yield f"{subject}  {state}".rstrip()
    if before is None:
        return

    current_machine_names = {machine.name for machine in current.machines}
    for machine in before.machines:
        if machine.name not in current_machine_names:
            yield f"{machine.name}  gone"

    still_open = _replacement_states(current)
    for subject in _replacement_states(before):
        if subject not in still_open:
            yield f"{subject}  closed"


def _replacement_states(status: Status) -> dict[str, str]:
    """Return what each open replacement waits for, by its label."""
    if not status.gate:
        return {}
    states = {}
    for replacement in status.gate.replacements:
        state = printable(f"waits for {replacement.waiting_for}", _MAX_STATE_LENGTH)
        states[_replacement_label(replacement)] = state
    return states


def _replacement_label(replacement: ReplacementStatus) -> str:
    """Return the words that name a replacement in the log.

    If the old machine is unknown, the replacement is named after the new one, and "replacement of" would be misleading.
    """
    if replacement.name != replacement.successor:
        label = f"replacement of {replacement.name}"
    elif replacement.in_place:
        label = f"in-place update of {replacement.name}"
    else:
        label = f"replacement that created {replacement.name}"
    return printable(label, _MAX_SUBJECT_LENGTH)


def _subject_states(status: Status) -> Iterator[tuple[str, str]]:
    """Yield a subject and its state for everything whose changes are printed.

    A subject is the run, a machine, a pending removal, a replacement or a notice. It begins the printed line.
    """
    if status.run:
        run = status.run
        step = describe_activity(run) if run.suspended_for else run.step
        phase = "Stopped" if run.is_stopped else run.phase
        yield run.name, " ".join(filter(None, (phase, step, run.sentence)))
    for machine in status.machines:
        state = machine.state or machine.phase
        yield machine.name, f"{state}: {machine.waits_for}".removesuffix(": ")
    if status.gate:
        for removal in status.gate.pending:
            yield f"{removal.kind} {removal.pool}", str(removal.state)
    yield from _replacement_states(status).items()
    for notice in status.insights:
        yield notice.what, " ".join((notice.impact, *notice.commands))

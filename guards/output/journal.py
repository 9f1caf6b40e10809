"""A step's output: log lines on stdout, the status message in the termination log, and Argo's outputs and progress.

Besides printing it, the journal stores a step's history in two output parameters of the Workflow, which outlive the
pod: `timeline` has the log lines, and `events` has JSON records for programs.

A Workflow's size is limited, and Argo keeps the outputs of every attempt of a step, of which there can be 50. An
attempt that may be followed by another one therefore stores a shorter history. Whether one may follow is known only at
the end, so the journal builds a full and a short version of both outputs.

An output failure never changes the result: the write is skipped, and the exit code still reports the result.

While it polls, a step calls `log_new_lines`, `log_line` and `record_events`. Lines are printed at once, but the history
stays in memory until `finish` writes it together with the result.
"""

import math
import os
import re
import sys
import threading
from collections.abc import Iterable, Mapping
from contextlib import suppress
from copy import deepcopy
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import TextIO

from guards.core.history import Ended, Event, FindingReported
from guards.core.verdict import Finding, Result, shrink_findings
from guards.exits import RETRIED_EXIT_CODES, Exit
from guards.output import event_log
from guards.output.ending import format_ending
from guards.output.timeline import MAX_RETRIED_LOG_BYTES, MAX_RUN_LOG_BYTES, Timeline
from guards.shared.argo import step_names
from guards.shared.argo.stages import display_name
from guards.shared.messages import sentences
from guards.shared.messages.text import printable

TERMINATION_LOG = Path("/dev/termination-log")
OUTPUTS_FOLDER = Path("/tmp/outputs")  # noqa: S108 - Argo reads output parameters from here; the pod has its own /tmp
_MAX_TERMINATION_BYTES = 4_096  # Kubernetes truncates a longer termination message
_MAX_SUMMARY_BYTES = 8_192
LINE_LIMIT = 2_000


@dataclass
class _History:
    """One version of the outputs `timeline` and `events`."""

    timeline: Timeline
    events: event_log.EventLog

    def outputs(self) -> dict[str, str]:
        return {"timeline": self.timeline.text(), event_log.EVENTS_OUTPUT: self.events.to_json()}


class Journal:
    """Writes a step's log and its output files. A line that repeats at every poll is printed only once.

    If `outputs` is None, as in a terminal, no files are written. The step's thread and the signal-handling thread may
    share one Journal. Only the first final result that it receives is kept.
    """

    def __init__(
        self,
        out: TextIO | None = None,
        *,
        outputs: Path | None = None,
        termination_log: Path | None = None,
        progress_file: Path | None = None,
    ) -> None:
        self._out = out or sys.stdout
        self._outputs = outputs
        self._termination_log = termination_log
        self._progress_file = progress_file

        self._previous_lines: tuple[str | Finding, ...] = ()  # those of the previous poll, which are not repeated
        self._full_history = _History(Timeline(), event_log.EventLog())
        self._short_history = _History(
            Timeline(MAX_RETRIED_LOG_BYTES), event_log.EventLog(event_log.MAX_RETRIED_EVENTS_BYTES)
        )

        self._replaced_count: int | None = None
        self._updated_count: int | None = None
        self._result: Result | None = None
        self._is_wait_step = False  # which Argo may run many times
        self._approval_to_cancel = ""
        self._lock = threading.Lock()

    @classmethod
    def for_pod(cls, environment: Mapping[str, str]) -> Journal:
        """Return a Journal that writes all the files that Argo and Kubernetes read from a pod."""
        progress_path = environment.get("ARGO_PROGRESS_FILE")
        termination_log = TERMINATION_LOG if os.access(TERMINATION_LOG, os.W_OK) else None
        return cls(
            outputs=OUTPUTS_FOLDER,
            termination_log=termination_log,
            progress_file=Path(progress_path) if progress_path else None,
        )

    def log_new_lines(self, now: datetime, *lines: str | Finding) -> None:
        """Log this poll's lines, skipping those that the previous poll also had."""
        for line in lines:
            if line not in self._previous_lines:
                self.log_line(now, line)
        self._previous_lines = lines

    def print_table(self, lines: Iterable[str]) -> None:
        """Print lines as they are, without a time."""
        with suppress(OSError, ValueError):
            print(*lines, sep="\n", file=self._out, flush=True)

    def record_events(self, events: Iterable[Event], replaced: int, updated: int = 0) -> None:
        """Add one poll's events to the `events` output, and save the counts of machines for the `end` event."""
        with self._lock:
            self._replaced_count = replaced
            self._updated_count = updated or None  # None leaves the count out of the `end` event
            for event in events:
                self._store_event(event)

    def write_progress(self, done: int, total: int) -> None:
        """Write the progress as `done/total` for the Argo UI, unless `total` is 0, which Argo does not accept."""
        if self._progress_file is not None and total:
            _write_ignoring_errors(self._progress_file, f"{done}/{total}\n")

    def write_counters(self, counters: Mapping[str, int]) -> None:
        """Write numeric output parameters for Argo's metrics and conditions."""
        self.write_outputs({name: str(value) for name, value in counters.items()})

    def write_outputs(self, values: Mapping[str, str]) -> None:
        if self._outputs is not None:
            with suppress(OSError):
                self._outputs.mkdir(parents=True, exist_ok=True)
            for name, value in values.items():
                _write_ignoring_errors(self._outputs / name, value)

    def cancel_approval_on_exit(self, approval: str) -> None:
        """Mark this step as the `wait` step, which stores the short history and cancels `approval` when it exits.

        `approval` is the ID of the request's Argo Suspend node, or empty to cancel nothing. Cancelling does not count
        as approving.
        """
        self._approval_to_cancel = approval
        self._is_wait_step = True

    @property
    def cancelled_approval(self) -> str:
        """Return the ID of the Argo Suspend node whose approval request this step cancels, or "" if there is none.

        The ID becomes the step's `released` output, which ends the node without approving it. A step that Argo will
        retry cancels nothing.
        """
        if self._result is None or self._result.exit in RETRIED_EXIT_CODES:
            return ""
        return self._approval_to_cancel

    def finish(self, now: datetime, result: Result) -> Result:
        """Write the step's final result to the log and all outputs, and return it, or the one written earlier."""
        with self._lock:
            if self._result is not None:
                return self._result
            self._result = result

            line = self._add_to_timelines(now, _result_line(result))
            event = _end_event(now, result, self._replaced_count, self._updated_count)
            self._store_event(event)

            self._write_files(result)
            self._emit(now, line, event, result)
            return result

    def log_line(self, now: datetime, text: str | Finding, event: Event | None = None) -> None:
        """Log one line, and add `event` to the run's events if it is given. Do nothing once the step has ended.

        If `text` is a Finding and no `event` is given, the Finding itself is recorded as an event.
        """
        if isinstance(text, Finding):
            event = event or _finding_event(now, text)
            message = _finding_line(text)
        else:
            message = text

        with self._lock:
            if self._result is None:
                if event is not None:
                    self._store_event(event)
                line = self._add_to_timelines(now, message)
                self._emit(now, line, event, text)

    def replace_timeline(self, lines: Iterable[str]) -> None:
        """Set this step's Argo output parameter `timeline` to `lines`, the combined log of all the run's steps.

        The final `report` step calls this, and then adds its own status message.
        """
        timeline = Timeline(MAX_RUN_LOG_BYTES)
        for line in lines:
            timeline.add(printable(line, LINE_LIMIT))
        with self._lock:
            self._full_history.timeline = timeline
            self._short_history.timeline = deepcopy(timeline)  # even a retried attempt stores the run's log in full

    def _add_to_timelines(self, now: datetime, text: str) -> str:
        """Sanitize a log line, add it to the `timeline` output and return it.

        Call this before printing the line, because printing can block on a pipe without a reader.
        """
        line = printable(text, LINE_LIMIT)
        for timeline in (self._full_history.timeline, self._short_history.timeline):
            timeline.add(f"{now:%m-%d %H:%M:%S} {line}")  # with the day: a wait may last for days
        return line

    def _store_event(self, event: Event) -> None:
        """Add an event to the `events` output, unless this journal writes no outputs."""
        if self._outputs is not None:
            self._full_history.events.add(event)
            self._short_history.events.add(event)

    def _emit(self, now: datetime, line: str, event: Event | None, source: str | Finding | Result) -> None:
        """Print a log line, or several for a failure. The `rehearse` simulation overrides this to keep them."""
        if isinstance(source, Result) and source.exit is not Exit.DONE:
            line = "\n".join(format_ending(source))
        self._print(now, line)

    def _print(self, now: datetime, line: str) -> None:
        with suppress(OSError, ValueError):
            print(f"{now:%H:%M:%S} {line}", file=self._out, flush=True)

    def _write_files(self, result: Result) -> None:
        """Write the termination log and the final output parameters."""
        if self._termination_log is not None:
            _write_ignoring_errors(self._termination_log, result.text_within(_MAX_TERMINATION_BYTES))
        if self._outputs is None:
            return

        self.write_outputs({"decision": str(result.decision or ""), "summary": result.text_within(_MAX_SUMMARY_BYTES)})
        self.write_outputs(_suspension_outputs(result))
        if self._is_wait_step:
            self.write_outputs({step_names.RELEASED_OUTPUT: self.cancelled_approval})

        may_run_again = result.exit in RETRIED_EXIT_CODES or result.suspension or self._is_wait_step
        history = self._short_history if may_run_again else self._full_history
        self.write_outputs(history.outputs())


def _write_ignoring_errors(path: Path, content: str) -> None:
    with suppress(OSError):
        path.write_bytes(content.encode())


def _finding_event(now: datetime, finding: Finding) -> FindingReported:
    limit = event_log.TEXT_LIMITS[FindingReported.type]
    message = sentences.format_with_remedies(finding.text, finding.remedies, limit)
    return FindingReported(now, finding.rule, message, finding.subject)


def _finding_line(finding: Finding) -> str:
    indent = "  "
    return indent + sentences.format_findings([finding], LINE_LIMIT - len(indent))


def _result_line(result: Result) -> str:
    prefix = "ok: " if result.exit == Exit.DONE else f"exit {int(result.exit)}: "
    return prefix + result.text_within(LINE_LIMIT - len(prefix))


def _end_event(now: datetime, result: Result, replaced_count: int | None, updated_count: int | None) -> Ended:
    """Return the `end` event for a result, with its message and causes cut to their size limits."""
    message = result.reason_within(event_log.TEXT_LIMITS[Ended.type])
    causes = result.findings
    if result.exit in RETRIED_EXIT_CODES:
        causes = shrink_findings(causes, event_log.MAX_RETRIED_CAUSES_BYTES)

    return Ended(
        at=now,
        exit=int(result.exit),
        message=message,
        commands=result.commands,
        rule=_find_refusing_rule(result),
        replaced=replaced_count,
        updated=updated_count,
        causes=causes,
        label=result.label,
    )


def _find_refusing_rule(result: Result) -> str:
    """Return the ID of the last rule among the causes of a refusal. Empty if there is none."""
    # Only a refusal is caused by a rule. A timeout mentions rules merely to show what the step was waiting for.
    if result.exit is Exit.REFUSED:
        for cause in reversed(result.causes):
            if cause.rule:
                return cause.rule
    return ""


def _suspension_outputs(result: Result) -> dict[str, str]:
    """Return the output parameters that make the Workflow suspend. Empty if the result does not ask for that."""
    wait = result.suspension
    if wait is None:
        return {}
    duration = step_names.INDEFINITE
    if result.resume_in:
        duration = f"{math.ceil(result.resume_in.total_seconds())}s"

    waiting_subject = wait.delayed_machines_text or "rollout"
    reason = printable(sentences.format_findings([wait.finding], LINE_LIMIT), LINE_LIMIT)
    return {
        step_names.SUSPEND_OUTPUT: duration,
        step_names.REASON_OUTPUT: _escape_tags(reason),
        step_names.KEY_OUTPUT: _escape_tags(wait.suspension_key),
        step_names.TITLE_OUTPUT: display_name(f"{waiting_subject}-waits-for-{wait.rule}"),
    }


def _escape_tags(text: str) -> str:
    """Change `{{` to `{ {`, because Argo would treat it as the start of a template tag."""
    return re.sub(r"\{(?=\{)", "{ ", text)

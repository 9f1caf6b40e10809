"""The journals of simulated pods, which keep in memory what a real pod prints or writes to files."""

from collections.abc import Mapping
from datetime import datetime
from io import StringIO

from guards.core.history import Event
from guards.core.verdict import Finding
from guards.output.journal import LINE_LIMIT, Journal
from guards.shared.messages.text import printable
from workflows.rehearse.rehearsal import Line


class OutputJournal(Journal):
    """A journal that keeps a pod's output parameters, and prints nothing."""

    def __init__(self) -> None:
        super().__init__(StringIO())
        self.output_parameters: dict[str, str] = {}

    def write_outputs(self, values: Mapping[str, str]) -> None:
        self.output_parameters.update(values)


class TranscriptJournal(Journal):
    """A journal that appends a step's log to the lines of the whole run."""

    def __init__(self, start: datetime, lines: list[Line], step: str) -> None:
        super().__init__()
        self.run_started_at = start
        self.lines = lines
        self.step_name = step

    @property
    def latest_findings(self) -> list[Finding]:
        """The findings that the step reported most recently. They explain why a run is held."""
        return [line for line in self._previous_lines if isinstance(line, Finding)]

    def _emit(self, now: datetime, text: str, event: Event | None) -> None:
        elapsed = int((now - self.run_started_at).total_seconds())
        line = Line(at=now, elapsed=elapsed, step=self.step_name, text=printable(text, LINE_LIMIT), event=event)
        self.lines.append(line)

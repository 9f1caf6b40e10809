"""Render the same rollout in watch mode and with the gate, side by side on one time scale."""

import math
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from textwrap import wrap

from guards.output.ending import format_ending
from guards.parameters import Scope
from workflows.rehearse.play import PreparedRun, perform
from workflows.rehearse.rehearsal import READY, WHOLE_CLUSTER, Frame, FrameRecorder, Rehearsal, peak_unavailable
from workflows.rehearse.show import MAX_WIDTH, format_seconds

_UP_SYMBOL = "·"
_DOWN_SYMBOL = "█"
_GAP = "   "
_LABEL_WIDTH = 26
_BAR_COLUMNS = (MAX_WIDTH - _LABEL_WIDTH) // 2 - len(_GAP)
_PEAK_SCOPES = {"  control plane": Scope.CONTROL_PLANE, "  workers": Scope.WORKERS, "  whole cluster": WHOLE_CLUSTER}
"""The scope that each row under "Most machines down at once" counts."""


@dataclass(frozen=True, slots=True)
class ChartSide:
    """One half of the chart: the simulated run in watch mode or with the gate."""

    rehearsal: Rehearsal
    frames: tuple[Frame, ...]  # they extend past the end of the run, because the controllers keep working
    skipped_seconds: float = 0.0  # at the start, which the bars leave out


def compare_modes(watch: PreparedRun, enforce: PreparedRun) -> tuple[str, Rehearsal]:
    """Simulate both modes until the longer run ends. Return the text chart, and the gated run.

    The chart has one row per machine, then the most machines down at once and each run's result.
    """
    watch_recorder = FrameRecorder(watch.simulation)
    enforce_recorder = FrameRecorder(enforce.simulation)
    watch_run = perform(watch)
    enforce_run = perform(enforce)

    # A wait of days for the first maintenance window would leave no column for the rollout.
    skipped = 0.0
    if enforce.parameters.windows:
        skipped = next((frame.elapsed_seconds for frame in enforce_run.frames if frame.count_down()), 0.0)

    # Advance both clusters to the end of the chart, rounded up so that each column covers whole minutes.
    longest_minutes = max(watch_run.simulated_seconds, enforce_run.simulated_seconds - skipped) / 60
    minutes_per_column = max(math.ceil(longest_minutes / _BAR_COLUMNS), 1)
    chart_seconds = 60 * minutes_per_column * _BAR_COLUMNS
    watch.simulation.advance(chart_seconds - watch_run.simulated_seconds)
    enforce.simulation.advance(skipped + chart_seconds - enforce_run.simulated_seconds)
    lines = _chart_lines(
        ChartSide(watch_run, watch_recorder.frames(watch_run.lines)),
        ChartSide(enforce_run, enforce_recorder.frames(enforce_run.lines), skipped),
    )
    return "".join(f"{line.rstrip()}\n" for line in lines), enforce_run


def _chart_lines(watch: ChartSide, enforce: ChartSide) -> Iterator[str]:
    sides = (watch, enforce)
    column_seconds = watch.frames[-1].elapsed_seconds / _BAR_COLUMNS
    yield from wrap(f"{enforce.rehearsal.scenario}: {enforce.rehearsal.summary}", MAX_WIDTH)
    scale = format_seconds(column_seconds)
    legend = f"{_DOWN_SYMBOL} machine down, {_UP_SYMBOL} Ready"
    yield f"Simulated cluster. Time runs left to right, {scale} per column: {legend}."
    if enforce.skipped_seconds:
        yield f"With the gate, the chart begins at the first removal, after {format_seconds(enforce.skipped_seconds)}."
    yield ""

    yield _format_row("", ("WITHOUT THE GATE", "WITH THE GATE"))
    yield _format_row("", ("Cluster API sets the pace", "each removal needs a permit"))
    for slot_index, slot in enumerate(watch.frames[0].slots):
        bars = [_downtime_bar(side, slot_index, column_seconds) for side in sides]
        yield _format_row(slot.original_machine_name, bars)

    yield ""
    yield from _summary_lines(watch, enforce)


def _summary_lines(watch: ChartSide, enforce: ChartSide) -> Iterator[str]:
    """Yield the lines below the bars: the most machines down at once, and how each run ended."""
    sides = (watch, enforce)
    yield "Most machines down at once"
    for label, scope in _PEAK_SCOPES.items():
        total = sum(slot.is_in_scope(scope) for slot in watch.frames[0].slots)
        cells = []
        for side in sides:
            down, _ = peak_unavailable(side.frames, scope)
            cells.append(f"{down} of {total}")
        yield _format_row(label, cells)
    if enforce.rehearsal.copies:
        copy_counts = [str(watch.rehearsal.copies), f"{enforce.rehearsal.copies}, with a health check"]
        yield _format_row("Fewest copies of the data", copy_counts)

    yield _format_row("Workflow", [_format_result(side.rehearsal) for side in sides])
    for mode, side in zip(("Without", "With"), sides, strict=True):
        if side.rehearsal.exit:
            yield ""
            text, *_advice = format_ending(side.rehearsal.result, f"{mode} the gate, the run failed")
            text = _in_terms_of_the_chart(text, side.rehearsal.frames[-1])
            yield from wrap(text, MAX_WIDTH, subsequent_indent="  ", break_on_hyphens=False)
    yield ""
    yield f"Full log: {enforce.rehearsal.invocation.command(enforce.rehearsal.seed)} --log"


def _in_terms_of_the_chart(text: str, frame: Frame) -> str:
    """Call each new machine after the one that it replaces, because only those have a row."""
    names = {
        slot.latest_machine_name: f"the successor of {slot.original_machine_name}"
        for slot in frame.slots
        if slot.latest_machine_name != slot.original_machine_name
    }
    return re.sub(r"[\w-]+", lambda word: names.get(word[0], word[0]), text)


def _format_row(label: str, cells: Sequence[str]) -> str:
    if len(label) > _LABEL_WIDTH:
        # Keep the end, in which the names of a pool's machines differ.
        kept_length = _LABEL_WIDTH - len("…")
        label = f"…{label[-kept_length:]}"
    padded_cells = [cell.ljust(_BAR_COLUMNS) for cell in cells]
    return _GAP.join([label.ljust(_LABEL_WIDTH), *padded_cells])


def _downtime_bar(side: ChartSide, slot_index: int, column_seconds: float) -> str:
    """Return the text bar that shows when one machine was up or down.

    Each column shows the state at the midpoint of its time span. Two machines therefore appear down in the same column
    only if they really were down at the same time.
    """
    bar = ""
    for column in range(_BAR_COLUMNS):
        midpoint = side.skipped_seconds + (column + 0.5) * column_seconds
        frame = next(frame for frame in reversed(side.frames) if frame.elapsed_seconds <= midpoint)
        bar += _UP_SYMBOL if frame.slots[slot_index].state == READY else _DOWN_SYMBOL
    return bar


def _format_result(run: Rehearsal) -> str:
    duration = format_seconds(run.simulated_seconds)
    if run.exit:
        return f"✖ failed after {duration} (exit {run.exit})"
    return f"✔ succeeded after {duration}"

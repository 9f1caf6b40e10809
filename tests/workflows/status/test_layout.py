"""The status layout loses no content on a narrow terminal."""

import io

import pytest
from rich.console import Console
from rich.text import Text

from tests.support.status.world import reader, world
from workflows.live.output.status_builder import build_status
from workflows.status.show import status_display
from workflows.terminal.console import print_message
from workflows.terminal.layout import format_table_rows

ROWS = [("NAME", "USUALLY", "FOR", "WAITS FOR"), ("w-1", "", "4m", "a pod to leave"), ("w-2", "", "", "")]


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


def test_table_column_that_is_too_wide_for_the_terminal_moves_below_its_row() -> None:
    assert list(format_table_rows(ROWS, 25)) == [["NAME  FOR  WAITS FOR"], ["w-1   4m   a pod to leave"], ["w-2"]]
    assert list(format_table_rows(ROWS, 24)) == [
        ["NAME  FOR"],
        ["w-1   4m", "  waits for: a pod to", "  leave"],
        ["w-2"],
    ]


@pytest.mark.parametrize("width", [60, 80, 140])
def test_pause_command_can_be_copied_from_live_screen_at_any_width(width: int) -> None:
    status, out = build_status(reader(world("too-late-nodes", 11)).poll()), Terminal()
    with status_display(Console(file=out, width=width, height=50, _environ={})) as show:
        show(status)
    pasted = Text.from_ansi(out.getvalue()).plain.replace("\\\n", "")
    (brake,) = status.insights[0].commands
    assert brake.endswith("paused=true --field-manager=flux-client-side-apply")
    assert brake.split() in [line.split() for line in pasted.splitlines()]


def test_message_printed_during_live_display_is_preserved() -> None:
    """A message printed during the live display, such as `watch --arm-brake` reporting a pause, stays in the output."""
    out = Terminal()
    with status_display(Console(file=out, width=80, height=50, _environ={})):
        print_message("brake: paused")
    assert "brake: paused\n" in out.getvalue()

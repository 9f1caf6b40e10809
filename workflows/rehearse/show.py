"""Output of a rehearsal in the requested format, including the full log view."""

from typing import TYPE_CHECKING

from guards.core.history import Ended
from workflows.rehearse import brief
from workflows.rehearse.rehearsal import Line, Rehearsal
from workflows.terminal import program

if TYPE_CHECKING:
    from rich.console import Console

OUTPUT_FORMATS = ("table", "json", "yaml", "name")
_STEP_WIDTH = len("control-plane")


def print_rehearsal(
    rehearsal: Rehearsal, output: str = "table", console: "Console | None" = None, *, log: bool = False
) -> None:
    """Print the rehearsal. With `log`, print every log line instead of one row per machine."""
    if output not in OUTPUT_FORMATS:
        raise ValueError(f"output {output!r} is not one of {', '.join(OUTPUT_FORMATS)}")

    if output == "json":
        print(rehearsal.model_dump_json(by_alias=True, indent=2))
    elif output == "yaml":
        from workflows.yamls.plain import dump

        print(dump(rehearsal.model_dump(mode="json", by_alias=True)), end="")
    elif output == "name":
        print(rehearsal.scenario)
    elif log:
        _print_log(rehearsal, console)
    else:
        _print_table(rehearsal, console)


def format_timeline(rehearsal: Rehearsal) -> str:
    """The timeline as plain text, one line per change: elapsed time, step, text."""
    copies_line = f"fewest copies of the data: {rehearsal.copies}\n" if rehearsal.copies else ""
    return format_log(rehearsal.lines) + copies_line + _format_footer(rehearsal)


def format_log(lines: list[Line]) -> str:
    return "".join(f"{_elapsed_time(line)}  {line.step:<{_STEP_WIDTH}}  {line.text}\n" for line in lines)


def _elapsed_time(line: Line) -> str:
    minutes, seconds = divmod(line.elapsed, 60)
    hours, minutes = divmod(minutes, 60)
    return f"+{hours}:{minutes:02}:{seconds:02}"


def _format_footer(rehearsal: Rehearsal) -> str:
    """Return the lines below the log: the exit code, the peaks, and the command that repeats the rehearsal."""
    peaks = "; ".join(
        f"{scope}: deleting {counts.deleting}, notReady {counts.not_ready}, out of service {counts.down}"
        for scope, counts in rehearsal.worst.items()
    )
    return (
        f"exit {rehearsal.exit} after {rehearsal.simulated_seconds // 60} simulated minutes; at most: {peaks}\n"
        f"again: {program.invoked_name()} rehearse {rehearsal.arguments} --seed {rehearsal.seed}\n"
    )


def _print_table(rehearsal: Rehearsal, console: "Console | None") -> None:
    """Animate the table on a real terminal, and print plain text otherwise, even if FORCE_COLOR is set."""
    from rich.console import Console

    console = console or Console(highlight=False)
    if console.file.isatty() and not console.is_dumb_terminal:
        brief.animate_summary(rehearsal, console)
    else:
        console.file.write(brief.render_summary(rehearsal))


def _print_log(rehearsal: Rehearsal, console: "Console | None") -> None:
    """Print every log line, in colour on a terminal and as plain text elsewhere."""
    from rich.console import Console
    from rich.text import Text

    console = console or Console(highlight=False)
    if not console.is_terminal:
        console.file.write(format_timeline(rehearsal))
        return

    for line in rehearsal.lines:
        step_column = line.step.ljust(_STEP_WIDTH)
        row = Text.assemble(
            (_elapsed_time(line), "dim"), "  ", (step_column, "cyan"), "  ", (line.text, _line_style(line))
        )
        console.print(row, soft_wrap=True)
    console.print(Text(_format_footer(rehearsal).rstrip(), style="bold"), soft_wrap=True)


def _line_style(line: Line) -> str:
    if isinstance(line.event, Ended):
        return "bold red" if line.event.exit else "bold green"
    return "yellow" if line.event else ""

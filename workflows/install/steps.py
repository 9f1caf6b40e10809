"""Show the planned changes of `install` or `uninstall`, ask once, and then make them in order."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from textwrap import wrap

from guards.kube.errors import KubeError
from workflows.terminal.confirm import confirm
from workflows.terminal.console import Problem, say
from workflows.terminal.notes import Note, merged

WIDTH = 116


@dataclass(frozen=True, slots=True)
class Step:
    """One planned change: the text that describes it, and the function that makes it."""

    title: str
    run: Callable[[], None]
    details: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()


def carry_out(steps: Sequence[Step], notes: Iterable[Note], *, yes: bool) -> None:
    """Show the steps and the notes, ask for confirmation unless `yes` is set, and run the steps in order."""
    say("\nThis will:")
    for number, step in enumerate(steps, 1):
        say(f"{number}. {step.title}", bold=True)
        for detail in step.details:
            _print_indented(detail)
        for warning in step.warnings:
            _print_indented(f"warning: {warning}")
    say("")
    for note in merged(notes):
        say(note)

    confirm(yes=yes)

    for number, step in enumerate(steps, 1):
        say(f"[{number}/{len(steps)}] {step.title}")
        try:
            step.run()
        except (Problem, KubeError):
            say(f"Step {number} of {len(steps)} failed. Fix the cause below, and repeat the same command.")
            raise


def _print_indented(text: str) -> None:
    lines = wrap(text, WIDTH, subsequent_indent="  ", break_long_words=False, break_on_hyphens=False)
    say("\n".join(f"   {line}" for line in lines))

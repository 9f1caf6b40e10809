"""Show the planned changes of `install` or `uninstall`, ask once, and then make them in order."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from textwrap import wrap

from guards.kube.errors import KubeError
from workflows.terminal.confirm import confirm
from workflows.terminal.console import print_message
from workflows.terminal.notes import Note, merge_notes
from workflows.terminal.problem import CommandError

_DETAIL_WIDTH = 116


@dataclass(frozen=True, slots=True)
class InstallStep:
    """One planned change: the text that describes it, and the function that makes it."""

    title: str
    run: Callable[[], None]
    details: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()


def confirm_and_run(steps: Sequence[InstallStep], notes: Iterable[Note], *, yes: bool) -> None:
    """Show the steps and the notes, ask for confirmation unless `yes` is set, and run the steps in order."""
    print_message("\nThis will:")
    for number, step in enumerate(steps, 1):
        print_message(f"{number}. {step.title}", bold=True)
        for detail in step.details:
            _print_indented(detail)
        for warning in step.warnings:
            _print_indented(f"warning: {warning}")
    print_message("")
    for note in merge_notes(notes):
        print_message(note)

    confirm(yes=yes)

    for number, step in enumerate(steps, 1):
        print_message(f"[{number}/{len(steps)}] {step.title}")
        try:
            step.run()
        except CommandError, KubeError:
            print_message(f"Step {number} of {len(steps)} failed. Fix the cause below, and repeat the same command.")
            raise


def _print_indented(text: str) -> None:
    lines = wrap(text, _DETAIL_WIDTH, subsequent_indent="  ", break_long_words=False, break_on_hyphens=False)
    print_message("\n".join(f"   {line}" for line in lines))

"""The expected error of a command. It has its own module so that the Python API can use it without typer."""

from typing import TYPE_CHECKING

from guards.exits import Exit
from guards.shared.messages.layout import lay_out_error
from guards.shared.messages.remedies import Remedy
from guards.shared.messages.sentences import format_error

if TYPE_CHECKING:
    from guards.core.verdict import Result


class CommandError(Exception):
    """An expected error with an exit code. A command to run next belongs in `remedies`, and not in `cause`."""

    def __init__(self, code: Exit, cause: str, *remedies: Remedy) -> None:
        super().__init__(format_error(cause, remedies))
        self.exit = code
        self.cause = cause
        self.remedies = remedies

    def lines(self) -> list[str]:
        return lay_out_error(f"error: {self.cause}", self.remedies)


class RunRefused(CommandError):
    """A run has ended with `result`, or would. `consequence` is what that means for the command."""

    def __init__(self, result: Result, consequence: str = "") -> None:
        super().__init__(result.exit or Exit.REFUSED, ": ".join(filter(None, (consequence, result.sentence))))
        self._result = result
        self._consequence = consequence

    def lines(self) -> list[str]:
        from guards.output.ending import format_ending

        if self._result.exit is Exit.DONE:
            return super().lines()
        return format_ending(self._result, ": ".join(filter(None, ("error", self._consequence))))


class Unconfirmed(CommandError):
    """A write got no valid response, so it may or may not have been carried out."""

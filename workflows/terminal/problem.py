"""The expected error of a command. It has its own module so that the Python API can use it without typer."""

from guards.exits import Exit


class CommandError(Exception):
    """An expected error with an exit code. The message gives the cause and the next command to run."""

    def __init__(self, code: Exit, text: str) -> None:
        super().__init__(text)
        self.exit = code


class Unconfirmed(CommandError):
    """A write got no valid response, so it may or may not have been carried out."""

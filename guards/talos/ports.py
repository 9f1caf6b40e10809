"""The port to the machines. The real client and the simulator implement it; used only where remediation is enabled."""

from collections.abc import Iterable
from typing import Protocol

from guards.core.evidence import Answer, Credential, Round, Target
from guards.exits import Exit
from guards.parameters import RebootMode


class TalosError(Exception):
    """Base of all. The message names file or machine, what was seen and what was expected."""


class NoCredential(TalosError):
    """There is no talosconfig for this cluster: it is only watched."""


class BadCredential(TalosError):
    """There is one, but it cannot be read, has no client certificate, or is not valid now."""

    exit = Exit.REFUSED

    def __init__(self, problem: str, next_command: str | None = None) -> None:
        super().__init__(f"{problem}. Next: {next_command}" if next_command else problem)
        self.problem = problem


class NotConnected(TalosError):
    """The machine was not reached, or it is another one by now: nothing was asked of it."""


class Refused(TalosError):
    """The machine said no, by a status that means it: nothing was done."""


class Unproven(TalosError):
    """The request was sent, and no answer came: nobody knows whether it was done."""


class Channel(Protocol):
    """An open connection to one machine that has said who it is. Use it soon, and close it."""

    def reboot(self, mode: RebootMode) -> None:
        """Send one reboot, once, whatever comes of it. Refused or Unproven; an OK proves nothing either."""
        ...

    def close(self) -> None: ...


class TalosMachines(Protocol):
    """All machines of one cluster. The credential is read afresh for every call."""

    def credential(self) -> Credential:
        """NoCredential, BadCredential."""
        ...

    def ask(self, targets: Iterable[Target]) -> Round:
        """Ask all of them at once, bounded to a few seconds. Never raises for a machine: silence is an answer."""
        ...

    def connect(self, machine: Answer) -> Channel:
        """To the machine that gave this answer, in that very boot: its address may be another's now. NotConnected."""
        ...

"""The interface to the Talos API, implemented by the real client and the simulator."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Protocol

from guards.core.evidence import Credential, FailedQuery, TalosAnswer, TalosAnswers, TalosTarget
from guards.exits import Exit
from guards.parameters import RebootMode
from guards.shared.values import TalosInstallation

MACHINE_QUERY_SECONDS = 8
"""The time limit for querying one machine. Several machines are queried in parallel."""


class TalosError(Exception):
    """Base class of Talos errors. The message names the file or machine, what was seen and what was expected."""


class NoCredential(TalosError):
    """There is no talosconfig for this cluster."""


class BadCredential(TalosError):
    """The talosconfig is unreadable, has no client certificate, or is not currently valid."""

    exit = Exit.REFUSED


class NotConnected(TalosError):
    """The machine was unreachable, or is no longer the expected one. No reboot request was sent."""


class RequestRejected(TalosError):
    """The machine explicitly rejected the request, so nothing was done."""


class OutcomeUnknown(TalosError):
    """The request got no definite response, so it is unknown whether it was carried out."""


class Channel(Protocol):
    """An open connection to one machine whose identity has been verified. Use it promptly and close it."""

    def reboot(self, mode: RebootMode) -> None:
        """Send one reboot request and never retry it. A normal return does not prove that the machine has rebooted.

        Raise `RequestRejected` if the machine rejects the request, or `OutcomeUnknown` without a definite response.
        """
        ...

    def close(self) -> None: ...


class TalosReader(Protocol):
    """The queries to all machines of one cluster. The credential is reread for every call."""

    def credential(self) -> Credential:
        """Return the client certificate's roles and expiry. Raises NoCredential or BadCredential."""
        ...

    def ask(self, targets: Iterable[TalosTarget]) -> TalosAnswers:
        """Query all targets in parallel, within a few seconds.

        An unresponsive machine is a result, not an exception.
        """
        ...


class TalosMachines(TalosReader, Protocol):
    """The Talos API of all machines in one cluster."""

    def connect(self, machine: TalosAnswer) -> Channel:
        """Connect to the machine that gave this answer.

        Raise NotConnected if it is unreachable, has rebooted since, or another machine now has its address.
        """
        ...


class TalosHosts(TalosMachines, Protocol):
    """The Talos API of hosts, which outlive their Machines."""

    def identify(self, addresses: Mapping[str, Sequence[str]]) -> dict[str, list[TalosInstallation | FailedQuery]]:
        """Ask at every IP address of each host what runs there, in parallel and within a few seconds."""
        ...

    def connect_to(self, expected: TalosInstallation) -> Channel:
        """Connect to the installation that gave this answer. Raise NotConnected unless the same boot of it answers."""
        ...

"""Parallel Talos API queries to all machines of a cluster.

A machine may have several addresses; the first one that answers with the expected hostname is used.
"""

import asyncio
from collections.abc import Coroutine, Sequence
from dataclasses import dataclass
from ssl import SSLContext
from typing import Any, TypeVar

from guards.core.evidence import Answer, EtcdView, NoAnswer, Target, Unanswered, is_ip, same_host
from guards.talos.authority import looked_at
from guards.talos.connection import Connection, Limits, within
from guards.talos.no_answer import silent
from guards.talos.questions import about_etcd, about_itself

T = TypeVar("T")
Found = tuple[Answer | Unanswered, EtcdView | Unanswered]
"""A machine's responses about itself and about its etcd member."""

_TELLING = (
    NoAnswer.DENIED,
    NoAnswer.UNKNOWN_AUTHORITY,
    NoAnswer.BROKEN,
    NoAnswer.UNREACHABLE,
    NoAnswer.NOT_ASKED,
    NoAnswer.FOREIGN,
)
"""The reasons why a Talos query can fail, in order of precedence.

If a machine's addresses fail for different reasons, the reason listed first is reported. For example, UNREACHABLE wins
over an address that has no route (IPv6) or belongs to an unrelated host, but loses to DENIED.
"""


async def ask_all(targets: Sequence[Target], tls: SSLContext, port: int, limits: Limits) -> dict[str, Found]:
    """Query all the given machines in parallel over the Talos API, and return the results by Machine UID.

    Each result has a part about the machine and a part about etcd. The etcd part applies only to control-plane
    machines.
    """
    tasks = {t.uid: asyncio.create_task(_Asked(t, targets, tls, port, limits).found()) for t in targets}
    if tasks:
        await asyncio.wait(tasks.values(), timeout=limits.round)  # does not wait for tasks that time out
    late = Unanswered(
        NoAnswer.UNREACHABLE, f"no complete response within {limits.round:.3g} s, expected one from each machine"
    )
    return {uid: task.result() if task.done() else (late, late) for uid, task in tasks.items()}


@dataclass(frozen=True, slots=True)
class _Asked:
    """The Talos API queries to one target machine, at each of its addresses."""

    target: Target
    targets: Sequence[Target]
    tls: SSLContext
    port: int
    limits: Limits

    async def found(self) -> Found:
        """Query all addresses of the target machine in parallel, so that a slow one cannot use up the timeout.

        Return the machine's own response, or else a failure, or else a different machine's response. A failure is
        preferred because a hung machine's virtual IP moves to another machine, whose response would hide the hang.
        """
        until = _clock() + self.limits.machine
        tasks = [asyncio.create_task(self._at(each, until)) for each in filter(is_ip, self.target.addresses)]
        foreign: list[Found] = []
        silences: list[Unanswered] = []
        try:
            for task in tasks:
                machine, etcd = await task
                if isinstance(machine, Unanswered):
                    silences.append(machine)
                elif self._is_itself(machine):
                    return machine, etcd
                else:
                    foreign.append((machine, etcd))
        finally:
            for task in tasks:
                task.cancel()
        if silences:
            telling = _together(silences)
            return telling, telling
        if foreign:
            return foreign[0]
        unasked = _unasked(self.target)
        return unasked, unasked

    async def _at(self, address: str, until: float) -> Found:
        async with Connection(address, self.port, self.tls, self.limits) as connection:
            machine = await _heard(connection, until, self._itself(connection))
            if isinstance(machine, Unanswered):
                machine = await _looked_at(connection, until, machine)
                return machine, machine
            if not self._is_itself(machine):
                return machine, _foreign(machine, self.target)
            if not self.target.control_plane:
                return machine, Unanswered(NoAnswer.NOT_ASKED, f"{address}: a worker, expected no etcd member")
            return machine, await _heard(connection, until, about_etcd(connection))

    async def _itself(self, connection: Connection) -> Answer:
        await connection.open()
        return await about_itself(connection)

    def _is_itself(self, machine: Answer) -> bool:
        """Return whether a Talos API response came from the machine that was queried, and not from another machine.

        The hostname in the response must match the queried machine's Node name. If that machine has no Node yet, any
        hostname is accepted except another machine's Node name.
        """
        if self.target.node:
            return same_host(machine.hostname, self.target.node)
        return not any(same_host(machine.hostname, other.node) for other in self.targets if other.node)


async def _heard(connection: Connection, until: float, work: Coroutine[Any, Any, T]) -> T | Unanswered:
    """Return the coroutine's result, or an `Unanswered` if it fails or times out.

    A machine's failure is never raised.
    """
    try:
        return await within(until - _clock(), work)
    except Exception as error:
        return silent(error, connection)


async def _looked_at(connection: Connection, until: float, found: Unanswered) -> Unanswered:
    if found.why is not NoAnswer.UNKNOWN_AUTHORITY:
        return found
    try:
        return await within(until - _clock(), looked_at(connection, found))
    except Exception:  # inconclusive: keep the original failure
        return found


def _together(silences: Sequence[Unanswered]) -> Unanswered:
    """Merge the failures at a machine's addresses into one.

    It keeps all their messages and the most informative reason, such as DENIED over UNREACHABLE.
    """
    ordered = sorted(silences, key=lambda each: _TELLING.index(each.why))
    return Unanswered(ordered[0].why, "; ".join(each.text for each in ordered))


def _clock() -> float:
    return asyncio.get_running_loop().time()


def _foreign(machine: Answer, target: Target) -> Unanswered:
    expected = target.node or "a machine that is not another Node"
    return Unanswered(NoAnswer.BROKEN, f"{machine.address}: {machine.hostname} answers here, expected {expected}")


def _unasked(target: Target) -> Unanswered:
    seen = ", ".join(target.addresses) or "none"
    return Unanswered(NoAnswer.NOT_ASKED, f"{target.name}: addresses {seen}; expected an IP address")

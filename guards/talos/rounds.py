"""Parallel Talos API queries to all machines of a cluster.

A machine may have several addresses; the first one that answers with the expected hostname is used.
"""

import asyncio
from collections.abc import Coroutine, Sequence
from dataclasses import dataclass
from ssl import SSLContext
from typing import Any, NamedTuple

from guards.core.evidence import EtcdView, FailedQuery, NoAnswerReason, TalosAnswer, TalosTarget, is_ip, is_same_host
from guards.talos.connection import Connection, TalosTimeouts, with_timeout
from guards.talos.no_answer import classify_failure, inspect_certificate
from guards.talos.questions import query_etcd, query_machine

_REASON_PRECEDENCE = (
    NoAnswerReason.DENIED,
    NoAnswerReason.UNKNOWN_AUTHORITY,
    NoAnswerReason.BROKEN,
    NoAnswerReason.UNREACHABLE,
    NoAnswerReason.NOT_ASKED,
    NoAnswerReason.FOREIGN,
)
"""The reasons why a Talos query can fail, in order of precedence.

If a machine's addresses fail for different reasons, the reason listed first is reported. For example, UNREACHABLE wins
over an address that has no route (IPv6) or belongs to an unrelated host, but loses to DENIED.
"""


class Responses(NamedTuple):
    """A machine's responses about itself and about its etcd member."""

    machine: TalosAnswer | FailedQuery
    etcd: EtcdView | FailedQuery  # applies only to control-plane machines


async def query_all_machines(
    targets: Sequence[TalosTarget], tls: SSLContext, port: int, limits: TalosTimeouts
) -> dict[str, Responses]:
    """Query all the given machines in parallel over the Talos API, and return the results by Machine UID."""
    tasks = {}
    for target in targets:
        query = _MachineQuery(target, targets, tls, port, limits)
        tasks[target.uid] = asyncio.create_task(query.run())
    if tasks:  # asyncio.wait rejects an empty collection
        await asyncio.wait(tasks.values(), timeout=limits.all_machines_seconds)  # does not wait for tasks that time out

    message = f"no complete response within {limits.all_machines_seconds:.3g} s, expected one from each machine"
    timeout_failure = FailedQuery(NoAnswerReason.UNREACHABLE, message)
    timed_out = Responses(machine=timeout_failure, etcd=timeout_failure)
    responses = {}
    for uid, task in tasks.items():
        responses[uid] = task.result() if task.done() else timed_out
    return responses


@dataclass(frozen=True, slots=True)
class _MachineQuery:
    """The Talos API queries to one target machine, at each of its addresses."""

    target: TalosTarget
    all_targets: Sequence[TalosTarget]  # to recognize a response from one of the other machines
    tls: SSLContext
    port: int
    limits: TalosTimeouts

    async def run(self) -> Responses:
        """Query all addresses of the target machine in parallel, so that a slow one cannot use up the timeout.

        Return the machine's own response, or else a failure, or else a different machine's response. A failure is
        preferred because a hung machine's virtual IP moves to another machine, whose response would hide the hang.
        """
        deadline = _loop_time() + self.limits.per_machine_seconds
        addresses = filter(is_ip, self.target.addresses)
        tasks = [asyncio.create_task(self._query_address(address, deadline)) for address in addresses]

        from_other_machines: list[Responses] = []
        failures: list[FailedQuery] = []
        try:
            for task in tasks:
                responses = await task
                if isinstance(responses.machine, FailedQuery):
                    failures.append(responses.machine)
                elif self._is_target(responses.machine):
                    return responses
                else:
                    from_other_machines.append(responses)
        finally:
            for task in tasks:
                task.cancel()

        if failures:
            failure = _merge_failures(failures)
            return Responses(machine=failure, etcd=failure)
        if from_other_machines:
            return from_other_machines[0]
        listed = ", ".join(self.target.addresses) or "none"
        message = f"{self.target.name}: addresses {listed}; expected an IP address"
        not_asked = FailedQuery(NoAnswerReason.NOT_ASKED, message)
        return Responses(machine=not_asked, etcd=not_asked)

    async def _query_address(self, address: str, deadline: float) -> Responses:
        """Query the machine at one address, and then its etcd member if it is the expected control-plane machine."""
        async with Connection(address, self.port, self.tls, self.limits) as connection:
            answer = await _result_or_failure(connection, deadline, self._open_and_query(connection))
            if isinstance(answer, FailedQuery):
                failure = await _diagnose(connection, deadline, answer)
                return Responses(machine=failure, etcd=failure)
            if not self._is_target(answer):
                return Responses(answer, etcd=_wrong_machine_failure(answer, self.target))
            if not self.target.is_control_plane:
                no_etcd = FailedQuery(NoAnswerReason.NOT_ASKED, f"{address}: a worker, expected no etcd member")
                return Responses(answer, no_etcd)

            etcd = await _result_or_failure(connection, deadline, query_etcd(connection))
            return Responses(answer, etcd)

    async def _open_and_query(self, connection: Connection) -> TalosAnswer:
        await connection.open()
        return await query_machine(connection)

    def _is_target(self, answer: TalosAnswer) -> bool:
        """Return whether a Talos API response came from the machine that was queried, and not from another machine.

        The hostname in the response must match the queried machine's Node name. If that machine has no Node yet, any
        hostname is accepted except another machine's Node name.
        """
        if self.target.node_name:
            return is_same_host(answer.hostname, self.target.node_name)
        return not any(is_same_host(answer.hostname, other.node_name) for other in self.all_targets if other.node_name)


async def _result_or_failure[T](
    connection: Connection, deadline: float, query: Coroutine[Any, Any, T]
) -> T | FailedQuery:
    """Return the coroutine's result, or a `FailedQuery` if it fails or times out. A failure is never raised."""
    try:
        return await with_timeout(deadline - _loop_time(), query)
    except Exception as error:
        return classify_failure(error, connection)


async def _diagnose(connection: Connection, deadline: float, failure: FailedQuery) -> FailedQuery:
    """Refine an unknown-CA failure by inspecting the server's certificate. Return any other failure unchanged."""
    if failure.reason is not NoAnswerReason.UNKNOWN_AUTHORITY:
        return failure
    try:
        return await with_timeout(deadline - _loop_time(), inspect_certificate(connection, failure))
    except Exception:  # inconclusive: keep the original failure
        return failure


def _merge_failures(failures: Sequence[FailedQuery]) -> FailedQuery:
    """Merge the failures at a machine's addresses into one, with all messages and the most informative reason."""
    ordered = sorted(failures, key=lambda failure: _REASON_PRECEDENCE.index(failure.reason))
    return FailedQuery(ordered[0].reason, "; ".join(failure.message for failure in ordered))


def _loop_time() -> float:
    return asyncio.get_running_loop().time()


def _wrong_machine_failure(answer: TalosAnswer, target: TalosTarget) -> FailedQuery:
    expected = target.node_name or "a machine that is not another Node"
    message = f"{answer.address}: {answer.hostname} answers here, expected {expected}"
    return FailedQuery(NoAnswerReason.BROKEN, message)
